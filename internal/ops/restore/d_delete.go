package restore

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

// deleteLinkedDirs deletes the tablespaces and WAL of former data. It deletes only PostgreSQL's entries, because the directories
// may also hold other versions and the operator's files.
func deleteLinkedDirs(former, live string) error {
	dirs, err := listLinkedDirs(former)
	if err != nil || len(dirs) == 0 {
		return err
	}
	owner, err := fsx.OwnerOf(former)
	if err != nil {
		return err
	}
	used, err := listLinkedDirs(live)
	if err != nil {
		return err
	}
	for _, p := range dirs {
		switch {
		case slices.ContainsFunc(used, func(u linkedDir) bool { return u.path == p.path }):
			continue // the node was recloned since
		case p.baseDir() != p.path:
			if err := owner.RemoveAll(p.path); err != nil {
				return fmt.Errorf("remove a tablespace or WAL directory: %w", err)
			}
			continue
		}
		entries, err := os.ReadDir(p.path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove a tablespace or WAL directory: %w", err)
		}
		for _, e := range entries {
			if p.isTablespace() && !strings.HasPrefix(e.Name(), "PG_") || !p.isTablespace() && !walEntryRE.MatchString(e.Name()) {
				continue
			}
			if err := owner.RemoveAll(filepath.Join(p.path, e.Name())); err != nil {
				return fmt.Errorf("remove a tablespace or WAL directory: %w", err)
			}
		}
	}
	return nil
}
