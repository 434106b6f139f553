package pgtool

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
)

// DirSize adds up the regular files below dir, without subdirectories whose names start with one of skipPrefixes.
// It follows a symbolic link only if dir itself is one. Files that are deleted meanwhile, or a missing dir, count as empty.
func DirSize(dir string, skipPrefixes ...string) (size int64, err error) {
	top := filepath.Clean(dir) + "/"
	err = filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		skipped := func(prefix string) bool { return strings.HasPrefix(d.Name(), prefix) }
		switch {
		case err != nil:
		case d.IsDir() && path != top && slices.ContainsFunc(skipPrefixes, skipped):
			return filepath.SkipDir
		case d.Type().IsRegular():
			var info fs.FileInfo
			if info, err = d.Info(); err == nil {
				size += info.Size()
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("measure %s: %w", dir, err)
	}
	return size, nil
}
