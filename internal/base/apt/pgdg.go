package apt

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/base/run"
)

// DefaultPGDGMirror is the address of the PostgreSQL project's apt repository.
const DefaultPGDGMirror = "https://apt.postgresql.org/pub/repos/apt"

// PGDGSources is the apt source that pgha writes for PGDG. It outlasts the node, because the packages do.
const PGDGSources = "/etc/apt/sources.list.d/pgha-pgdg.sources"

// pgdgKey belongs to postgresql-client-common, or on older systems to postgresql-common. PGDG's setup script names the same path;
// apt rejects one repository with two key paths.
const pgdgKey = "/usr/share/postgresql-common/pgdg/apt.postgresql.org.gpg"

// PGDG locates the PostgreSQL project's apt repository. The zero value selects the project's own server and key.
type PGDG struct {
	// Mirror is the URL of the directory that contains dists.
	Mirror string
	// KeyFile holds the public key of a mirror that signs its own package lists.
	KeyFile string
}

// URL returns the repository's address.
func (p PGDG) URL() string { return cmp.Or(p.Mirror, DefaultPGDGMirror) }

var mirrorRE = regexp.MustCompile(`^(https?://[\w\[]|file:/)[\w.:/~%+\[\]-]*$`)

// Validate checks the mirror's address and key file. The error omits the address, which may contain a password.
func (p PGDG) Validate() error {
	if len(p.Mirror) > 500 || !mirrorRE.MatchString(p.URL()) {
		return errors.New("--pgdg-mirror is not an http, https or file URL of at most 500 characters without a user or query: " +
			"write it as " + DefaultPGDGMirror + ", and put a password into /etc/apt/auth.conf.d")
	}
	if p.KeyFile == "" {
		return nil
	}
	if info, err := os.Stat(p.KeyFile); err != nil || !info.Mode().IsRegular() || info.Size() == 0 || info.Size() > 1<<20 {
		return fmt.Errorf("--pgdg-key %q is not a file of 1 byte to 1 MB: give the mirror's public key, from gpg --export", p.KeyFile)
	}
	return nil
}

// readKey returns the repository's key and the path at which apt finds it.
func (p PGDG) readKey(ctx context.Context, out io.Writer) (path string, key []byte, err error) {
	if p.KeyFile != "" {
		if key, err = os.ReadFile(p.KeyFile); bytes.Contains(key, []byte("-----BEGIN PGP")) { // apt infers the format from the name
			return "/etc/apt/keyrings/pgha-pgdg.asc", key, err
		}
		return "/etc/apt/keyrings/pgha-pgdg.gpg", key, err
	}
	if key, err = os.ReadFile(pgdgKey); err == nil {
		return pgdgKey, key, nil
	}
	// Only unpack the packages, so that nothing is installed if PGDG lacks the version.
	dir, err := os.MkdirTemp("", "pgha-pgdg-")
	if err != nil {
		return "", nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	cmd := Command(ctx, "sh", "-c", `apt-get -q download postgresql-common postgresql-client-common &&
		for package in ./*.deb; do dpkg-deb --extract "$package" root || exit; done`)
	cmd.Dir = dir
	if err := stream(cmd, out, "download postgresql-common"); err != nil {
		return "", nil, err
	}
	key, err = os.ReadFile(filepath.Join(dir, "root", pgdgKey))
	return pgdgKey, key, err
}

// addSource adds the repository to apt's sources, unless the operator has done so.
func (p PGDG) addSource(ctx context.Context, written *fileChanges, out io.Writer) error {
	suite := host.LocalSystem().Codename + "-pgdg"
	list, err := run.Output(ctx, "apt-get", "indextargets", "--no-release-info", "--format", "$(SOURCESENTRY)", "Release: "+suite)
	if err != nil {
		return fmt.Errorf("list apt sources: %w", err)
	}
	if len(list) > 0 && !strings.Contains(list, PGDGSources) {
		return nil
	}
	keyPath, key, err := p.readKey(ctx, out)
	if err != nil {
		return fmt.Errorf("read PGDG's signing key: %w", err)
	}
	if err := written.write(keyPath, key); err != nil {
		return err
	}
	return written.write(PGDGSources, fmt.Appendf(nil, "# Written by pgha: PostgreSQL gets its updates from this repository.\n"+
		"Types: deb\nURIs: %s\nSuites: %s\nComponents: main\nSigned-By: %s\n", p.URL(), suite, keyPath))
}

// fileChanges records how to undo the changes to apt's configuration.
type fileChanges []func() error

func (c *fileChanges) write(path string, data []byte) error {
	write := func(data []byte) error { return fsx.WriteFile(path, data, 0o644, fsx.KeepOwner, fsx.KeepOwner) }
	undo := func() error { return os.Remove(path) }
	if old, err := os.ReadFile(path); err == nil {
		undo = func() error { return write(old) }
	}
	// apt reads keys as an unprivileged user, so the directories' mode must not depend on the umask.
	for _, dir := range []string{filepath.Dir(filepath.Dir(path)), filepath.Dir(path)} {
		if _, err := os.Stat(dir); err != nil {
			if err := fsx.MakeDir(dir, 0o755, fsx.KeepOwner, fsx.KeepOwner); err != nil {
				return err
			}
		}
	}
	if err := write(data); err != nil {
		return err
	}
	*c = append(*c, undo)
	return nil
}

func (c *fileChanges) undo() (err error) {
	for _, undo := range *c {
		err = errors.Join(err, undo())
	}
	return err
}
