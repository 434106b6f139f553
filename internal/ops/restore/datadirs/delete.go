package datadirs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"pgha/internal/base/fsx"
)

// walEntryRE matches PostgreSQL's entries in pg_wal.
var walEntryRE = regexp.MustCompile(`^([0-9A-F]{24}.*|[0-9A-F]{8}\.history|archive_status|summaries|xlogtemp\.\d+)$`)

// DeleteLinked deletes the tablespaces and WAL of former data. It deletes only PostgreSQL's entries, because the directories
// may also hold other versions and the operator's files.
func DeleteLinked(former, live string) error {
	dirs, err := ListLinked(former)
	if err != nil || len(dirs) == 0 {
		return err
	}
	owner, err := fsx.OwnerOf(former)
	if err != nil {
		return err
	}
	used, err := ListLinked(live)
	if err != nil {
		return err
	}
	for _, p := range dirs {
		switch {
		case slices.ContainsFunc(used, func(u Linked) bool { return u.Path == p.Path }):
			continue // the node was recloned since
		case p.BaseDir() != p.Path: // a subdirectory that a restore has created
			if err := owner.RemoveAll(p.Path); err != nil {
				return fmt.Errorf("remove a tablespace or WAL directory: %w", err)
			}
			continue
		}
		entries, err := os.ReadDir(p.Path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove a tablespace or WAL directory: %w", err)
		}
		for _, e := range entries {
			if !p.isPostgresEntry(e.Name()) {
				continue
			}
			if err := owner.RemoveAll(filepath.Join(p.Path, e.Name())); err != nil {
				return fmt.Errorf("remove a tablespace or WAL directory: %w", err)
			}
		}
	}
	return nil
}

// isPostgresEntry reports whether PostgreSQL creates entries of this name in the directory.
func (l Linked) isPostgresEntry(name string) bool {
	if l.IsTablespace() {
		return strings.HasPrefix(name, "PG_")
	}
	return walEntryRE.MatchString(name)
}
