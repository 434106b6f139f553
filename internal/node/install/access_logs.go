package install

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"pgha/internal/base/fsx"
)

// repairPostgresLogs lets PostgreSQL write its own log files, without which it does not start, and describes the repairs. Its user owns
// the directory, so the rules of [applyRules] must not be used there.
func (f nodeFiles) repairPostgresLogs() (repaired []string) {
	if f.owners.Postgres == nil {
		return nil
	}
	dir, err := fsx.OpenRoot(f.paths.LogFiles().Postgres)
	if err != nil {
		return nil
	}
	defer func() { _ = dir.Close() }()
	entries, _ := fs.ReadDir(dir.FS(), ".") // PostgreSQL's own message reports a failure
	for _, entry := range entries {
		info, err := entry.Info()
		if err == nil && f.isClosedToPostgres(info) && f.openToPostgres(dir, entry.Name()) {
			path := filepath.Join(f.paths.LogFiles().Postgres, entry.Name())
			repaired = append(repaired, fmt.Sprintf("%q had mode %04o", path, info.Mode().Perm()))
		}
	}
	return repaired
}

// isClosedToPostgres reports whether PostgreSQL's user owns a file, but may not write it.
func (f nodeFiles) isClosedToPostgres(info fs.FileInfo) bool {
	sys, ok := info.Sys().(*syscall.Stat_t)
	return ok && sys.Uid == f.owners.Postgres.UID && info.Mode().IsRegular() && info.Mode().Perm()&0o200 == 0
}

// openToPostgres checks the open file again, because the user may have exchanged it.
func (f nodeFiles) openToPostgres(dir *os.Root, name string) bool {
	file, err := dir.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }()
	info, err := file.Stat()
	return err == nil && f.isClosedToPostgres(info) && file.Chmod(info.Mode().Perm()|0o600) == nil
}
