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

// RemoteRequest is pgBackRest's request for a remote process on another host, parsed from the arguments that it would pass to
// SSH. The other host uses only these fields.
type RemoteRequest struct {
	Host string `json:"host"`
	// Verb is the pgBackRest command, and Type the resource that it accesses.
	Verb string     `json:"verb"`
	Type RemoteType `json:"of"`
	// Repo is the number of a repository.
	Repo int `json:"repo,omitempty"`
	// Process distinguishes the workers of one command. ID is the command's exec-id.
	Process int    `json:"process,omitempty"`
	ID      string `json:"id"`
	// IOTimeout and ProtocolTimeout are in seconds; 0 means pgBackRest's default.
	IOTimeout       int `json:"io_timeout,omitempty"`
	ProtocolTimeout int `json:"protocol_timeout,omitempty"`
}

// RemoteType is pgBackRest's remote-type option.
type RemoteType string

// The remote types.
const (
	RemoteRepo     RemoteType = "repo"
	RemotePostgres RemoteType = "pg"
)

var (
	// remoteCommands are the commands that pgha and PostgreSQL run.
	remoteCommands = []string{"archive-get", "archive-push", "backup", "check", "expire", "info", "repo-get",
		"repo-ls", "restore", "stanza-create", "stanza-upgrade", "verify"}
	execIDRE = regexp.MustCompile(`^[0-9]+-[0-9a-f]+$`)
)

// Validate rejects requests that pgBackRest would not send.
func (req RemoteRequest) Validate() error {
	isKnownType := req.Type == RemoteRepo || req.Type == RemotePostgres
	hasInvalidRepo := req.Type == RemoteRepo && (req.Repo < 1 || req.Repo > 256)
	hasNegativeNumber := req.Process < 0 || req.IOTimeout < 0 || req.ProtocolTimeout < 0
	switch {
	case !slices.Contains(remoteCommands, req.Verb), !isKnownType, !execIDRE.MatchString(req.ID), hasInvalidRepo, hasNegativeNumber:
		return errors.New("invalid pgBackRest remote request")
	}
	return nil
}

// ParseRemoteRequest parses SSH arguments: options, USER@HOST and a command line. It ignores paths, because the remote host uses its own.
func ParseRemoteRequest(args []string) (RemoteRequest, error) {
	var req RemoteRequest
	if len(args) < 2 {
		return req, errors.New("only pgBackRest runs this command")
	}
	_, req.Host, _ = strings.Cut(args[len(args)-2], "@")
	fields := strings.Fields(args[len(args)-1])
	numbers := map[string]*int{"repo": &req.Repo, "process": &req.Process,
		"io-timeout": &req.IOTimeout, "protocol-timeout": &req.ProtocolTimeout}
	for _, field := range fields {
		command, remote := strings.CutSuffix(field, ":remote")
		name, value, _ := strings.Cut(strings.TrimPrefix(field, "--"), "=")
		switch dst := numbers[name]; {
		case remote:
			req.Verb = command
		case name == "remote-type":
			req.Type = RemoteType(value)
		case name == "exec-id":
			req.ID = value
		case dst != nil:
			seconds, err := strconv.ParseFloat(value, 64) // timeouts may be fractional
			if err != nil || seconds < 0 || seconds > 1e6 {
				return req, fmt.Errorf("invalid pgBackRest option %q", field)
			}
			*dst = int(seconds)
		}
	}
	return req, req.Validate()
}

// RemoteArgs returns the command line that serves req with this host's paths.
func (c Config) RemoteArgs(req RemoteRequest) ([]string, error) {
	if err := req.Validate(); err != nil {
		return nil, err
	}
	args := []string{
		Program, "--config=/dev/null", "--stanza=" + Stanza, "--exec-id=" + req.ID,
		fmt.Sprintf("--process=%d", req.Process), "--remote-type=" + string(req.Type),
		"--log-level-console=off", "--log-level-file=off", "--log-level-stderr=error",
	}
	if !slices.Contains([]string{"check", "repo-get", "repo-ls", "verify"}, req.Verb) { // they lock nothing
		args = append(args, "--lock-path="+c.LockDir)
	}
	for name, value := range map[string]int{"io-timeout": req.IOTimeout, "protocol-timeout": req.ProtocolTimeout} {
		if value > 0 {
			args = append(args, fmt.Sprintf("--%s=%d", name, value))
		}
	}
	switch req.Type {
	case RemotePostgres:
		args = append(args, "--pg1-path="+c.DataDir, fmt.Sprintf("--pg1-port=%d", c.Port), "--pg1-socket-path="+c.SocketDir)
		if req.ProtocolTimeout == maxProtocolSeconds { // this process waits for the checkpoint of a replica's backup
			args = append(args, fmt.Sprint("--db-timeout=", maxQuerySeconds))
		}
	case RemoteRepo:
		i := slices.IndexFunc(c.Repos, func(r Repo) bool { return r.Number == req.Repo && r.Host == "" && r.Store.Kind == Directory })
		if i < 0 {
			return nil, fmt.Errorf("there is no repository %d on this host", req.Repo)
		}
		args = append(args, repoFlag(req.Repo), fmt.Sprintf("--repo%d-path=%s", req.Repo, path.Join(c.Repos[i].Store.Path, c.Repos[i].ID)))
		// they require this option
		if slices.Contains([]string{"archive-get", "check", "restore", "stanza-create", "stanza-upgrade"}, req.Verb) {
			args = append(args, "--pg1-path="+c.DataDir)
		}
	}
	return append(args, req.Verb+":remote"), nil
}
