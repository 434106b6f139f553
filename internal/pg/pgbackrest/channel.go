package pgbackrest

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Wish is what a pgBackRest wants from one on another host. It tells that the program which
// is to connect them, and would tell SSH; who does it goes by these fields alone.
type Wish struct {
	Host string `json:"host"`
	// Verb is the command that it is for, and Of what of the other host it is about.
	Verb string `json:"verb"`
	Of   Thing  `json:"of"`
	// Repo is the number of a repository.
	Repo int `json:"repo,omitempty"`
	// Process tells several of one command apart, and ID one command from others.
	Process int    `json:"process,omitempty"`
	ID      string `json:"id"`
	// IOTimeout and ProtocolTimeout are in seconds; 0: pgBackRest's own.
	IOTimeout       int `json:"io_timeout,omitempty"`
	ProtocolTimeout int `json:"protocol_timeout,omitempty"`
}

// Thing is something that another host has.
type Thing string

// The things.
const (
	Repository Thing = "repo"
	Database   Thing = "pg"
)

var (
	// wishVerbs are the commands that pgha runs, and PostgreSQL.
	wishVerbs = []string{"archive-get", "archive-push", "backup", "check", "expire", "info", "repo-get", "repo-ls", "restore", "stanza-create", "stanza-upgrade", "verify"}
	wishID    = regexp.MustCompile(`^[0-9]+-[0-9a-f]+$`)
)

// Validate refuses what pgBackRest does not ask for.
func (w Wish) Validate() error {
	switch {
	case !slices.Contains(wishVerbs, w.Verb), w.Of != Repository && w.Of != Database, !wishID.MatchString(w.ID),
		w.Of == Repository && (w.Repo < 1 || w.Repo > 256), w.Process < 0, w.IOTimeout < 0, w.ProtocolTimeout < 0:
		return errors.New("this is nothing that pgBackRest asks of another host")
	}
	return nil
}

// ParseWish reads the arguments of SSH's: options, USER@HOST, and a command line. Where
// things are on the other host is said there too, and of no interest: that host knows.
func ParseWish(args []string) (Wish, error) {
	var w Wish
	if len(args) < 2 {
		return w, errors.New("this is run by pgBackRest alone")
	}
	_, w.Host, _ = strings.Cut(args[len(args)-2], "@")
	words := strings.Fields(args[len(args)-1])
	numbers := map[string]*int{"repo": &w.Repo, "process": &w.Process, "io-timeout": &w.IOTimeout, "protocol-timeout": &w.ProtocolTimeout}
	for _, word := range words {
		verb, remote := strings.CutSuffix(word, ":remote")
		name, value, _ := strings.Cut(strings.TrimPrefix(word, "--"), "=")
		switch to := numbers[name]; {
		case remote:
			w.Verb = verb
		case name == "remote-type":
			w.Of = Thing(value)
		case name == "exec-id":
			w.ID = value
		case to != nil:
			seconds, err := strconv.ParseFloat(value, 64) // a time may have a fraction
			if err != nil || seconds < 0 || seconds > 1e6 {
				return w, fmt.Errorf("pgBackRest asks for %q", word)
			}
			*to = int(seconds)
		}
	}
	return w, w.Validate()
}

// Serve is the command line that does what another host wishes, with what this one has.
func (c Config) Serve(w Wish) ([]string, error) {
	if err := w.Validate(); err != nil {
		return nil, err
	}
	args := []string{
		Program, "--config=/dev/null", "--stanza=" + Stanza, "--exec-id=" + w.ID, fmt.Sprintf("--process=%d", w.Process), "--remote-type=" + string(w.Of),
		"--log-level-console=off", "--log-level-file=off", "--log-level-stderr=error",
	}
	if !slices.Contains([]string{"check", "repo-get", "repo-ls", "verify"}, w.Verb) { // they lock nothing
		args = append(args, "--lock-path="+c.LockDir)
	}
	for name, value := range map[string]int{"io-timeout": w.IOTimeout, "protocol-timeout": w.ProtocolTimeout} {
		if value > 0 {
			args = append(args, fmt.Sprintf("--%s=%d", name, value))
		}
	}
	switch w.Of {
	case Database:
		args = append(args, "--pg1-path="+c.DataDir, fmt.Sprintf("--pg1-port=%d", c.Port), "--pg1-socket-path="+c.SocketDir)
	case Repository:
		i := slices.IndexFunc(c.Repos, func(r Repo) bool { return r.Number == w.Repo && r.Host == "" && r.Store.Kind == Directory })
		if i < 0 {
			return nil, fmt.Errorf("there is no repository %d on this host", w.Repo)
		}
		args = append(args, at(w.Repo), fmt.Sprintf("--repo%d-path=%s", w.Repo, path.Join(c.Repos[i].Store.Path, c.Repos[i].ID)))
		if slices.Contains([]string{"archive-get", "check", "restore", "stanza-create", "stanza-upgrade"}, w.Verb) { // they require this option
			args = append(args, "--pg1-path="+c.DataDir)
		}
	}
	return append(args, w.Verb+":remote"), nil
}
