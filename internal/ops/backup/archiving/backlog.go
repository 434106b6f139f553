package archiving

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/wal"
	"pgha/internal/ops/backup/dates"
)

// SegmentSize returns a data directory's WAL segment size, which is an initdb option, or the default if it is unknown.
func SegmentSize(dataDir string) uint64 {
	return cmp.Or(pgdata.ReadSegmentSize(dataDir), wal.DefaultSegmentSize)
}

// Backlog returns a primary's archiving progress. It reads archive_status, and so needs neither a connection nor the repository.
func Backlog(dataDir string) (*api.ArchiveReport, error) {
	entries, err := os.ReadDir(filepath.Join(dataDir, "pg_wal", "archive_status"))
	if err != nil {
		return nil, fmt.Errorf("list unarchived WAL: %w", err)
	}
	var out api.ArchiveReport
	var last wal.Segment // the zero value precedes all others
	for _, e := range entries {
		if name, isArchived := strings.CutSuffix(e.Name(), ".done"); isArchived {
			if segment, err := wal.ParseSegment(name); err == nil && segment.Compare(last) >= 0 {
				last, out.Last = segment, name
			}
			continue
		}
		if !strings.HasSuffix(e.Name(), ".ready") {
			continue
		}
		st, err := e.Info()
		if err != nil {
			continue // it has just been archived
		}
		out.Waiting++
		if out.Since.IsZero() || st.ModTime().Before(out.Since) {
			out.Since = dates.Earliest(st.ModTime(), time.Now()).UTC()
		}
	}
	return &out, nil
}
