package install

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"pgha/internal/base/fsx"
)

const (
	// patroniCache is Patroni's copy of its dynamic configuration.
	patroniCache = "patroni.dynamic.json"
	// rolesScript restores the attributes and passwords of the roles that pgha reserves. The old replicas log in with one of them.
	rolesScript = "roles-before-pgha.sql"
)

// keepOriginals saves what an adoption or the new Patroni overwrites in the data directory, for the rollback in docs/guides/migration.md.
func (a *Adoption) keepOriginals() error {
	for _, name := range []string{"postgresql.conf", "postgresql.auto.conf", "pg_hba.conf", "pg_ident.conf", patroniCache} {
		text, err := fsx.ReadFile(filepath.Join(a.Dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("read old settings: %w", err)
		}
		if err := a.writeOnce(name+backupSuffix, text); err != nil {
			return err
		}
	}
	// Single-user mode reads one statement from each line, and has no standby that could confirm a commit.
	lines := []string{"SET default_transaction_read_only = off;", "SET synchronous_commit = local;"}
	lines = append(lines, a.restoreRoles...)
	return a.writeOnce(rolesScript, []byte(strings.Join(lines, "\n")+"\n"))
}

// writeOnce keeps an existing file, because an adoption that is repeated after an interruption no longer sees the original state.
func (a *Adoption) writeOnce(name string, text []byte) error {
	if _, err := os.Lstat(filepath.Join(a.Dir, name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return a.writeFile(name, text)
}

func (a *Adoption) writeFile(name string, text []byte) error {
	if err := fsx.WriteFile(filepath.Join(a.Dir, name), text, 0o600, int(a.server.owner.UID), int(a.server.owner.GID)); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}
