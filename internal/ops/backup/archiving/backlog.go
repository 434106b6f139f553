package archiving

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/pg/pgbackrest"
)

var walFileRE = regexp.MustCompile(`^[0-9A-F]{24}$`)

// WALSortKey orders WAL files by position, then by timeline: a timeline starts in the segment in which it forks from its parent.
func WALSortKey(name string) string { return name[8:] + name[:8] }

// SegmentSize returns a data directory's WAL segment size, which is an initdb option.
func SegmentSize(dataDir string) uint64 {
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

// Backlog returns a primary's archiving progress. It reads archive_status, and so needs neither a connection nor the repository.
func Backlog(dataDir string) (*api.ArchiveReport, error) {
	entries, err := os.ReadDir(filepath.Join(dataDir, "pg_wal", "archive_status"))
	if err != nil {
		return nil, fmt.Errorf("list unarchived WAL: %w", err)
	}
	var out api.ArchiveReport
	for _, e := range entries {
		name, done := strings.CutSuffix(e.Name(), ".done")
		if done {
			if walFileRE.MatchString(name) && (out.Last == "" || WALSortKey(name) > WALSortKey(out.Last)) {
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
			out.Since = dates.Earliest(st.ModTime(), time.Now()).UTC()
		}
	}
	return &out, nil
}
