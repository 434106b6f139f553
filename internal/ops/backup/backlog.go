package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/pg/pgbackrest"
)

// segmentSize returns a data directory's WAL segment size, which is an initdb option.
func segmentSize(dataDir string) uint64 {
	entries, err := os.ReadDir(filepath.Join(dataDir, "pg_wal"))
	if err != nil {
		return pgbackrest.DefaultSegmentSize
	}
	for _, e := range entries {
		if st, err := e.Info(); err == nil && walFileRE.MatchString(e.Name()) && st.Size() > 0 {
			return uint64(st.Size())
		}
	}
	return pgbackrest.DefaultSegmentSize
}

// ArchiveBacklog returns a primary's archiving progress. It reads archive_status, and so needs neither a connection nor the repository.
func ArchiveBacklog(dataDir string) (*api.ArchiveReport, error) {
	entries, err := os.ReadDir(filepath.Join(dataDir, "pg_wal", "archive_status"))
	if err != nil {
		return nil, fmt.Errorf("list unarchived WAL: %w", err)
	}
	var out api.ArchiveReport
	for _, e := range entries {
		name, done := strings.CutSuffix(e.Name(), ".done")
		if done {
			if walFileRE.MatchString(name) && (out.Last == "" || walSortKey(name) > walSortKey(out.Last)) {
				out.Last = name
			}
			continue
		}
		if !strings.HasSuffix(name, ".ready") {
			continue
		}
		st, err := e.Info()
		if err != nil {
			continue // it has just been archived
		}
		if out.Waiting++; out.Since.IsZero() || st.ModTime().Before(out.Since) {
			out.Since = earliest(st.ModTime(), time.Now()).UTC()
		}
	}
	return &out, nil
}
