package patroni

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"pgha/internal/base/pgdata"
)

// CheckStartable returns the reason why a stopped data directory cannot become a primary without another node, or nil.
func CheckStartable(dir string) error {
	if err := pendingOperation(dir).Err(); err != nil {
		return err
	}
	tablespaces, _ := fs.Glob(os.DirFS(dir), "pg_tblspc/*") // the pattern is valid
	for _, name := range tablespaces {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			return fmt.Errorf("a tablespace is missing: %w", err)
		}
	}
	if err := pgdata.CheckRecoverable(dir); err != nil {
		return err
	}
	info, err := InspectDataDir(dir)
	if info.Lacks != "" {
		return fmt.Errorf("its data directory has lost %s", info.Lacks)
	}
	return err
}
