package fsx

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// RemoveDurably removes a file, if it exists, so that a power cut cannot bring it back.
func RemoveDurably(path string) error {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return nil // on a read-only file system, the removal would fail
	}
	if err := Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return SyncDir(filepath.Dir(path))
}
