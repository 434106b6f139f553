package datadirs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"pgha/internal/base/fsx"
	"pgha/internal/base/wal"
	"pgha/internal/pg/patroni"
)

// List returns the paths in dir whose names match a pattern, or none if dir does not exist. [filepath.Glob] would also take an
// unreadable directory for an empty one, and the callers delete or overwrite what seems unused.
func List(dir, pattern string) (paths []string, err error) {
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

// IsMissing reports whether a path is known not to exist.
func IsMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// IsEmptyData reports whether a data directory is absent or holds nothing but an empty lost+found.
func IsEmptyData(dir string) bool {
	entries, err := os.ReadDir(dir)
	if len(entries) == 1 && entries[0].Name() == "lost+found" {
		entries, err = os.ReadDir(filepath.Join(dir, entries[0].Name()))
	}
	return len(entries) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist))
}

// IsIntact reports whether former data still exists with all its linked directories.
func IsIntact(data string) (bool, error) {
	info, err := patroni.InspectDataDir(data)
	if err != nil || info.State != patroni.DataDirValid || info.Lacks != "" {
		return false, err
	}
	dirs, err := ListLinked(data)
	for _, p := range dirs {
		entries := "*"
		if p.IsTablespace() {
			entries = "PG_*"
		}
		if existing, err := List(p.Path, entries); err != nil || len(existing) == 0 {
			return false, err
		}
	}
	return err == nil, err
}

// ListTimelines returns the timelines with a real history file in a data directory.
func ListTimelines(data string) (all []uint32, err error) {
	files, err := List(filepath.Join(data, WALDir), "*"+wal.HistorySuffix)
	if err != nil {
		return nil, fmt.Errorf("list timelines: %w", err)
	}
	for _, file := range files {
		text, err := fsx.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("list timelines: %w", err)
		}
		timeline, ok := wal.ParseHistoryName(filepath.Base(file))
		if ok && string(text) != wal.HistoryPlaceholder {
			all = append(all, timeline)
		}
	}
	return all, nil
}

// HistoryFile returns the path of a timeline's history file in a data directory.
func HistoryFile(data string, timeline uint32) string {
	return filepath.Join(data, WALDir, wal.HistoryName(timeline))
}
