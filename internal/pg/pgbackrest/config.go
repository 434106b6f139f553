package pgbackrest

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

const (
	// Program is the path of pgBackRest in Debian's package.
	Program = "/usr/bin/pgbackrest"
	// Stanza is the stanza name. It is constant, because each database has its own repository path.
	Stanza = "main"

	// pushTimeoutSeconds limits the archiving of one WAL file. Each attempt restarts at the first byte, so the limit must suit
	// slow links: 16 MB need 0.25 Mbit/s. A stalled connection fails much earlier, see [Config.Render].
	pushTimeoutSeconds = 600
)

// Config is the pgBackRest configuration of one host.
type Config struct {
	Repos []Repo

	DataDir   string // of PostgreSQL
	SocketDir string
	Port      uint16

	LockDir   string // belongs to the user that runs pgBackRest
	Processes int    // parallel copy processes
	// SideFileDir is the directory of [Config.WriteSideFiles].
	SideFileDir string

	// SSHCommand is the program that pgBackRest runs in place of SSH; see [ParseRemoteRequest].
	SSHCommand string
	// Primary is set for a backup on a replica's host.
	Primary *Primary
}

// Primary is the remote PostgreSQL on which a backup starts and stops.
type Primary struct {
	Host, DataDir string
	// CopyFiles reads the files from the primary too. Otherwise they are read from the replica, which must be streaming.
	CopyFiles bool
}

// Repo is one database's repository in a [Store].
type Repo struct {
	// Number identifies the repository in commands and output. It is the same on all hosts.
	Number int
	Store  Store
	// Host is the remote host that has the directory; "" for local or object storage.
	Host string
	// ID is the database's subdirectory of the store's path.
	ID string
	// Passphrase encrypts the repository and cannot be changed. It is empty for an unencrypted node-local repository.
	Passphrase string
	Key        Key
	// CA holds the certificates that replace the file in the store's URL, or is empty; see [Store.TrustedCA].
	CA string
	// RetentionDays is the PITR window. It applies only to an operator's own pgbackrest expire; see [Runner.Backup].
	RetentionDays int
	// CIFS selects the repository type that creates no symbolic links; see [Store.NeedsCIFS].
	CIFS bool
	// Full keeps new WAL and backups out of a directory, which can still be read and expired.
	Full bool
}

// Key is an access key for object storage or an SSH server.
type Key struct {
	ID     string // of an S3 key or an [IdentityKey]; for SFTP, the fingerprint of the server's host key
	Secret string // S3 secret, Azure account key, SAS token or private SSH key
}

// hostRE matches a node name.
var hostRE = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$`)

// validate checks the repository's settings. Errors contain no secrets.
func (r Repo) validate() error {
	errs := []error{r.Store.Validate()}
	check := func(ok bool, text string) {
		if !ok {
			errs = append(errs, errors.New(text))
		}
	}
	check(r.Number > 0 && r.Number <= 256, "a repository needs a number from 1 to 256")
	check(r.RetentionDays > 0, "the retention must be at least one day")
	check(isConfigValue(r.ID) && !strings.Contains(r.ID, "/"), "a repository needs a directory of its own")
	check(r.Host == "" || (r.Store.Kind == Directory && hostRE.MatchString(r.Host)),
		"a repository on another host must be a directory and have a valid host name")
	check(r.Passphrase == "" || isConfigValue(r.Passphrase), "the passphrase has a leading or trailing space, or a control character")
	check(r.Store.Kind == Directory || r.Passphrase != "", "an external repository must be encrypted, but there is no passphrase")
	if r.Store.Kind == SFTP {
		check(r.Key.Secret != "", "the SSH key is missing")
		check(fingerprintInHex(r.Key.ID) != "", "the host key of the SSH server is not confirmed")
	}
	if r.Store.Kind.IsObjectStorage() {
		check(isConfigValue(r.Key.Secret), "the key of the repository is missing, or holds a line break")
		check(r.Store.Kind != S3 || isConfigValue(r.Key.ID), "the ID of the repository's key is missing, or holds a line break")
	}
	return errors.Join(errs...)
}

// Render returns the configuration file. It contains secrets: only root may write it, and only the PostgreSQL group read it.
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
	if !slices.ContainsFunc(c.Repos, func(r Repo) bool { return !r.Full }) {
		errs = append(errs, errors.New("there is no repository"))
	}
	for _, dir := range []string{c.DataDir, c.SocketDir, c.LockDir} {
		if !path.IsAbs(dir) || !isConfigValue(dir) {
			errs = append(errs, fmt.Errorf("%q is not the absolute path of a directory", dir))
		}
	}
	if p := c.Primary; p != nil && (!hostRE.MatchString(p.Host) || !path.IsAbs(p.DataDir) || !isConfigValue(p.DataDir)) {
		errs = append(errs, fmt.Errorf("invalid primary host %q or data directory %q", p.Host, p.DataDir))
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
		if !r.Full {
			r.render(set, c.SideFileDir)
		}
	}
	set("cmd-ssh", c.SSHCommand)
	set("lock-path", c.LockDir)
	set("process-max", max(1, c.Processes))
	set("start-fast", "y")
	set("compress-type", "zst")
	set("compress-level", 1) // the default, 3, takes two to four times the CPU time and saves about 5 %
	// Relevant messages go to the caller's log.
	set("log-level-file", "off")
	if c.Primary != nil && !c.Primary.CopyFiles {
		set("backup-standby", "y")
	}
	b.WriteString("\n[global:archive-push]\n")
	// These abort a stalled push to object storage and to another node, respectively.
	set("io-timeout", 5)
	set("protocol-timeout", 15)
	set("log-level-console", "warn")
	c.renderFullRepos(&b, set)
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

// renderFullRepos shows the full repositories only to the commands that add nothing. archive-push writes to every repository that it sees.
func (c Config) renderFullRepos(b *strings.Builder, set func(name string, value any)) {
	for _, r := range c.Repos {
		if !r.Full {
			continue
		}
		for _, command := range []string{"archive-get", "expire", "info", "repo-get", "repo-ls", "restore", "verify"} {
			fmt.Fprintf(b, "\n[global:%s]\n", command)
			set(fmt.Sprintf("repo%d-host", r.Number), r.Host)
			set(fmt.Sprintf("repo%d-path", r.Number), path.Join(r.Store.Path, r.ID))
		}
	}
}

// render sets the options of a repository.
func (r Repo) render(set func(name string, value any), fileDir string) {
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
		if r.CA == "" {
			option("storage-ca-file", s.CA)
		} else {
			option("storage-ca-file", sideFilePath(fileDir, r.CA))
		}
	}
	switch s.Kind {
	case SFTP:
		r.renderSFTP(option, fileDir)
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
		if r.Key.isSAS() {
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
	option("retention-full", r.RetentionDays)
	option("bundle", "y")
}

// PushCommand returns archive_command for a configuration file. It uses no shell syntax, because Patroni also runs it, without a
// shell. Before 2.58, pgBackRest can deadlock on SIGTERM, so SIGKILL follows.
func PushCommand(config string) string {
	return fmt.Sprintf("/usr/bin/timeout -k 5 %d %s", pushTimeoutSeconds, pushCommandLine(config))
}

// IsPushCommand reports whether command is the [PushCommand] of this or another version of pgha.
func IsPushCommand(command, config string) bool {
	return strings.HasPrefix(command, "/usr/bin/timeout ") && strings.HasSuffix(command, " "+pushCommandLine(config))
}

func pushCommandLine(config string) string {
	return fmt.Sprintf("%s --config=%s --stanza=%s archive-push %%p", Program, config, Stanza)
}

// ExtractSecrets returns the secrets in the text of a configuration file.
func ExtractSecrets(file string) []string {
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
