package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"pgha/internal/base/fsx"
	"pgha/internal/base/wal"
	"pgha/internal/ops/restore/datadirs"
)

// PostgreSQL gives a new timeline the first ID without a history file in the repository or pg_wal. That ID may have been used
// before, for example while backups were off. Replicas and the repository would then confuse the two timelines, and Patroni
// promotes no node below the highest timeline that it has seen.

// reserveTimelines writes placeholders so that a recovery along parent picks an ID above w.HighestTimeline.
func (w Workspace) reserveTimelines(parent uint32) error {
	for t := parent + 1; t <= w.HighestTimeline; t++ {
		file := datadirs.HistoryFile(w.DataDir(), t)
		if _, err := os.Lstat(file); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := fsx.WriteFile(file, []byte(wal.HistoryPlaceholder), 0o600, w.UID, w.GID); err != nil {
			return fmt.Errorf("reserve timeline %d: %w", t, err)
		}
	}
	return nil
}

// releaseTimelines removes the placeholders of [Workspace.reserveTimelines].
func (w Workspace) releaseTimelines() error {
	files, err := filepath.Glob(filepath.Join(w.DataDir(), datadirs.WALDir, "*"+wal.HistorySuffix))
	for _, file := range files {
		text, readErr := fsx.ReadFile(file)
		err = errors.Join(err, readErr)
		if readErr == nil && string(text) == wal.HistoryPlaceholder {
			err = errors.Join(err, fsx.Remove(file))
		}
	}
	if err != nil {
		return fmt.Errorf("release the reserved timelines: %w", err)
	}
	return nil
}
