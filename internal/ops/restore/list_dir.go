package restore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
	"pgha/internal/pg/patroni"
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

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// isEmptyData reports whether a data directory is absent or holds nothing but an empty lost+found.
func isEmptyData(dir string) bool {
	entries, err := os.ReadDir(dir)
	if len(entries) == 1 && entries[0].Name() == "lost+found" {
		entries, err = os.ReadDir(filepath.Join(dir, entries[0].Name()))
	}
	return len(entries) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist))
}

// isIntact reports whether former data still exists with all its linked directories.
func isIntact(data string) (bool, error) {
	info, err := patroni.InspectDataDir(data)
	if err != nil || info.State != patroni.DataDirValid || info.Lacks != "" {
		return false, err
	}
	dirs, err := listLinkedDirs(data)
	for _, p := range dirs {
		entries := "*"
		if p.isTablespace() {
			entries = "PG_*"
		}
		if existing, err := listDir(p.path, entries); err != nil || len(existing) == 0 {
			return false, err
		}
	}
	return err == nil, err
}

// listTimelines returns the timelines with a real history file in a data directory.
func listTimelines(data string) (all []uint32, err error) {
	files, err := listDir(filepath.Join(data, walDir), "*.history")
	if err != nil {
		return nil, fmt.Errorf("list timelines: %w", err)
	}
	for _, file := range files {
		text, err := fsx.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("list timelines: %w", err)
		}
		n, err := strconv.ParseUint(filepath.Base(file)[:8], 16, 32)
		if err == nil && string(text) != pgdata.TimelinePlaceholder {
			all = append(all, uint32(n))
		}
	}
	return all, nil
}

func historyFile(data string, timeline uint32) string {
	return filepath.Join(data, walDir, fmt.Sprintf("%08X.history", timeline))
}
