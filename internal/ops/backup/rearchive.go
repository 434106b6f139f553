package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
)

// Rearchive marks the WAL that the former primary has not archived as ready in a replica's data directory, and returns the file
// names. It must run before the promotion, because a later checkpoint may delete the files. For last, see [decideUnarchived]. It
// is idempotent.
func Rearchive(dataDir, last string) ([]string, error) {
	wal := filepath.Join(dataDir, "pg_wal")
	status := filepath.Join(wal, "archive_status")
	present, err := listTrimSuffix(wal, "")
	if err != nil {
		return nil, err
	}
	marked, err := listTrimSuffix(status, ".done")
	if err != nil {
		return nil, err
	}
	dir, err := fsx.OpenRoot(status)
	if err != nil {
		return nil, fmt.Errorf("list unarchived WAL: %w", err)
	}
	defer func() { _ = dir.Close() }()
	files := slices.DeleteFunc(decideUnarchived(marked, present, last), func(name string) bool { return isPlaceholder(wal, name) })
	for _, name := range files {
		now := time.Now()
		// The backlog's age is read from the modification time.
		if err := errors.Join(dir.Chtimes(name+".done", now, now), dir.Rename(name+".done", name+".ready")); err != nil {
			return nil, fmt.Errorf("queue a WAL file for archiving: %w", err)
		}
	}
	if len(files) == 0 {
		return nil, nil
	}
	return files, fsx.SyncDir(status)
}

// isPlaceholder recognizes the history file of a skipped timeline. The repository may hold a real one with that name.
func isPlaceholder(wal, name string) bool {
	if !strings.HasSuffix(name, ".history") {
		return false
	}
	text, err := fsx.ReadFile(filepath.Join(wal, name))
	return err == nil && (len(text) == 0 || string(text) == pgdata.TimelinePlaceholder)
}

// listTrimSuffix returns the file names in dir that end with suffix, without the suffix.
func listTrimSuffix(dir, suffix string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list unarchived WAL: %w", err)
	}
	var out []string
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), suffix); ok {
			out = append(out, name)
		}
	}
	return out, nil
}

// RearchiveBeforePromotion queues the WAL that the former primary has not archived, because that node may never return. Errors
// are only logged: the promotion has priority.
func (m *Manager) RearchiveBeforePromotion() {
	v, _ := m.settings.get()
	if !v.On || v.Paused {
		return
	}
	if v.usesLocalRepos() {
		go m.excludeUnreachable(v) // the promotion does not wait
	}
	files, err := Rearchive(m.n.Config.Postgres.DataDir, m.n.Peers.LastArchivedWAL())
	if err != nil {
		m.n.Log.Warn("WAL that the former primary had not archived may be missing in the repository", "err", err)
		return
	}
	m.n.Log.Info("archiving WAL that the former primary may not have archived", "files", len(files))
}
