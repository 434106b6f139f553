package restore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// listDir returns the paths in dir whose names match a pattern, or none if dir does not exist. [filepath.Glob] would also take an
// unreadable directory for an empty one, and the callers delete or overwrite what seems unused.
func listDir(dir, pattern string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if matches, _ := filepath.Match(pattern, e.Name()); matches { // the patterns are valid
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, nil
}
