package pgbackrest

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"strings"
)

const (
	// Program is pgBackRest, where Debian's package has it.
	Program = "/usr/bin/pgbackrest"
	// Stanza is what a database is called in its store. There it is alone below its path.
	Stanza = "main"

	// pushLimit is the number of seconds for archiving one WAL file. Each attempt restarts at the first byte, so the
	// limit must suit slow links: 16 MB need 0.25 Mbit/s. A stalled connection fails much earlier, see [Config.Render].
	pushLimit = 600
)

// Config is what pgBackRest is told on a host.
type Config struct {
	Repos []Repo

	DataDir   string // of PostgreSQL
	SocketDir string
	Port      uint16

	LockDir   string // belongs to the user that runs pgBackRest
	Processes int    // that copy at once

	// Connect is a program that is run as SSH would be, and connects pgBackRest with the one
	// on another host; see [ParseWish].
	Connect string
	// Primary is where the database takes writes, for a replica's host that makes a backup.
	Primary *Primary
}

// Primary is a PostgreSQL on another host. A backup begins and ends there.
type Primary struct {
	Host, DataDir string
	// Reads has it also read there. Else the replica's own files are copied, and it has to
	// stream.
	Reads bool
}

// Repo is a place in a store for one database.
type Repo struct {
	// Number names it in commands and answers. It means the same on each host.
	Number int
	Store  Store
	// Host has the directory; "": this one, or none does.
	Host string
	// ID is the directory below the store's path that is this database's alone.
	ID string
	// Passphrase encrypts it; it cannot be changed. "": not encrypted, for a host's own disk.
	Passphrase string
	Key        Key
	// KeepDays is for how long one can go back. A full backup is removed when another
	// one is as old as that.
	KeepDays int
	// CIFS selects the repository type that creates no symbolic links; see [Store.NeedsCIFS].
	CIFS bool
}

// Key lets one into a store.
type Key struct {
	ID     string // of S3
	Secret string // S3's, an account's key of Azure, or its SAS token
}

// hostRE is a node's name.
var hostRE = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$`)

// validate says what is wrong with the place. It repeats no secret.
func (r Repo) validate() error {
	errs := []error{r.Store.Validate()}
	check := func(ok bool, text string) {
		if !ok {
			errs = append(errs, errors.New(text))
		}
	}
	check(r.Number > 0 && r.Number <= 256, "a repository has a number from 1 to 256")
	check(r.KeepDays > 0, "backups are kept for a day at least")
	check(plain(r.ID) && !strings.Contains(r.ID, "/"), "a repository has a directory of its own")
	check(r.Host == "" || r.Store.Kind == Directory && hostRE.MatchString(r.Host), "another host has directories alone, and a name")
	check(r.Passphrase == "" || plain(r.Passphrase), "the passphrase has a space at an end, or a control character")
	if r.Store.Kind != Directory {
		check(r.Passphrase != "", "what leaves the host has to be encrypted: there is no passphrase")
		check(plain(r.Key.Secret), "the key of the store is missing, or holds a line break")
		check(r.Store.Kind != S3 || plain(r.Key.ID), "the ID of the store's key is missing, or holds a line break")
	}
	return errors.Join(errs...)
}

// Render gives the configuration file. It holds secrets: root may write it, and
// PostgreSQL's group read it.
func (c Config) Render() (string, error) {
	var errs []error
	seen := map[int]bool{}
	for _, r := range c.Repos {
		if err := r.validate(); err != nil {
			errs = append(errs, fmt.Errorf("repository %d: %w", r.Number, err))
		}
		if seen[r.Number] {
			errs = append(errs, fmt.Errorf("there are two repositories %d", r.Number))
		}
		seen[r.Number] = true
	}
	if len(c.Repos) == 0 {
		errs = append(errs, errors.New("there is no repository"))
	}
	for _, dir := range []string{c.DataDir, c.SocketDir, c.LockDir} {
		if !path.IsAbs(dir) || !plain(dir) {
			errs = append(errs, fmt.Errorf("%q is not the absolute path of a directory", dir))
		}
	}
	if p := c.Primary; p != nil && (!hostRE.MatchString(p.Host) || !path.IsAbs(p.DataDir) || !plain(p.DataDir)) {
		errs = append(errs, fmt.Errorf("%q has no primary in %q", p.Host, p.DataDir))
	}
	if err := errors.Join(errs...); err != nil {
		return "", fmt.Errorf("configure pgBackRest: %w", err)
	}

	var b strings.Builder
	set := func(name string, value any) {
		if value != "" {
			fmt.Fprintf(&b, "%s=%v\n", name, value)
		}
	}
	b.WriteString("# Written by pgha: changes are lost.\n[global]\n")
	for _, r := range c.Repos {
		r.render(set)
	}
	set("cmd-ssh", c.Connect)
	set("lock-path", c.LockDir)
	set("process-max", max(1, c.Processes))
	set("start-fast", "y")
	set("compress-type", "zst")
	// What is worth a line is in the log of whoever runs it.
	set("log-level-file", "off")
	if c.Primary != nil && !c.Primary.Reads {
		set("backup-standby", "y")
	}
	b.WriteString("\n[global:archive-push]\n")
	// These end a push that makes no progress: to an object store, and to another node.
	set("io-timeout", 5)
	set("protocol-timeout", 15)
	set("log-level-console", "warn")
	fmt.Fprintf(&b, "\n[%s]\n", Stanza)
	set("pg1-path", c.DataDir)
	set("pg1-port", c.Port)
	set("pg1-socket-path", c.SocketDir)
	if p := c.Primary; p != nil {
		set("pg2-host", p.Host)
		set("pg2-path", p.DataDir)
	}
	return b.String(), nil
}

// render sets the options of a repository.
func (r Repo) render(set func(name string, value any)) {
	s, number := r.Store, fmt.Sprintf("repo%d-", r.Number)
	option := func(name string, value any) { set(number+name, value) }
	option("host", r.Host)
	option("path", path.Join(s.Path, r.ID))
	server := func(kind string) {
		name, port, _ := strings.Cut(s.Endpoint, ":")
		option(kind+"-endpoint", name)
		if s.PathStyle {
			option(kind+"-uri-style", "path")
		}
		option("storage-port", port)
		option("storage-ca-file", s.CA)
	}
	switch s.Kind {
	case Directory:
		if r.CIFS {
			option("type", "cifs")
		} else {
			option("type", "posix")
		}
	case Azure:
		option("type", "azure")
		option("azure-account", s.Account)
		option("azure-container", s.Bucket)
		if r.Key.sas() {
			option("azure-key-type", "sas")
		}
		option("azure-key", strings.TrimPrefix(r.Key.Secret, "?"))
		server("azure")
	case S3:
		option("type", "s3")
		option("s3-bucket", s.Bucket)
		option("s3-region", s.Region)
		option("s3-key", r.Key.ID)
		option("s3-key-secret", r.Key.Secret)
		server("s3")
		if s.Endpoint == "" {
			option("s3-endpoint", "s3."+s.Region+".amazonaws.com")
		}
	}
	if r.Passphrase != "" {
		option("cipher-type", "aes-256-cbc")
		option("cipher-pass", r.Passphrase)
	}
	option("retention-full-type", "time")
	option("retention-full", r.KeepDays)
	option("bundle", "y")
}

// PushCommand is PostgreSQL's archive_command for a configuration file. It is of plain
// words, as Patroni runs it too, without a shell.
// Before 2.58, pgBackRest can deadlock on SIGTERM, so SIGKILL follows.
func PushCommand(config string) string {
	return fmt.Sprintf("/usr/bin/timeout -k 5 %d %s", pushLimit, push(config))
}

// IsPushCommand reports whether command is the [PushCommand] of this or another version of pgha.
func IsPushCommand(command, config string) bool {
	return strings.HasPrefix(command, "/usr/bin/timeout ") && strings.HasSuffix(command, " "+push(config))
}

func push(config string) string {
	return fmt.Sprintf("%s --config=%s --stanza=%s archive-push %%p", Program, config, Stanza)
}

// SecretsOf are the secrets in a configuration file.
func SecretsOf(file string) []string {
	var out []string
	for line := range strings.Lines(file) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		for _, secret := range []string{"-cipher-pass", "-azure-key", "-s3-key", "-s3-key-secret"} {
			if strings.HasSuffix(name, secret) && value != "" {
				out = append(out, value)
			}
		}
	}
	return out
}
