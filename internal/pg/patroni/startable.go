package patroni

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"pgha/internal/base/pgdata"
)

// rewindMarker is in the data directory while pg_rewind runs; see half_rewound in assets/launcher/pgha_rewind.py.
const rewindMarker = "pgha_rewind_started"

// CheckStartable returns the reason why a stopped data directory cannot become a primary without another node, or nil.
func CheckStartable(dir string) error {
	if marker, err := os.Lstat(filepath.Join(dir, rewindMarker)); err == nil {
		relationMaps, _ := fs.Glob(os.DirFS(dir), "base/*/pg_filenode.map") // the pattern is valid
		for _, name := range relationMaps {
			if info, err := os.Lstat(filepath.Join(dir, name)); err == nil && info.ModTime().After(marker.ModTime()) {
				return errors.New("an unfinished pg_rewind has left the data inconsistent")
			}
		}
	}
	tablespaces, _ := fs.Glob(os.DirFS(dir), "pg_tblspc/*") // the pattern is valid
	for _, name := range tablespaces {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			return fmt.Errorf("a tablespace is missing: %w", err)
		}
	}
	return pgdata.CheckRecoverable(dir)
}
