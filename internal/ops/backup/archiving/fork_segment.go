package archiving

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/schedule"
	"pgha/internal/base/wal"
)

// A timeline ends in the middle of a segment, the fork segment. Each node has its own version of that file, because the rest of it
// differs. pgBackRest refuses a second version, and PostgreSQL then archives nothing more. No restore needs the file: the next
// timeline begins with a copy of it.

// forkSegmentDelay is the time that the archiver gets for a fork segment.
const forkSegmentDelay = 5 * time.Second

// ForkSegmentJob keeps a fork segment from blocking the primary's archiver.
func (a *Archiver) ForkSegmentJob(reloadPostgres func(context.Context) error) schedule.Job {
	return schedule.Job{
		Name: "skip the last WAL segment of an ended timeline", Every: 2 * forkSegmentDelay, WaitFirst: true,
		While: func() bool {
			v, _ := a.settings.Get()
			return v.On && a.n.AdmitsWriters()
		},
		Run: func(ctx context.Context) error {
			name, err := skipForkSegment(a.n.Config.Postgres.DataDir)
			if err != nil || name == "" {
				return err
			}
			a.n.Log.Info("not archiving the last WAL segment of an ended timeline, because the next timeline has its content", "file", name)
			return reloadPostgres(ctx) // wakes the archiver, which sleeps for a minute after three failures
		},
	}
}

// skipForkSegment marks the oldest waiting file as archived if it is a fork segment, and then returns its name. It never marks a
// later file, because [Backlog] takes everything before the newest mark for archived.
func skipForkSegment(dataDir string) (string, error) {
	status := filepath.Join(dataDir, "pg_wal", "archive_status")
	waiting, err := ListTrimSuffix(status, ".ready")
	if err != nil || len(waiting) == 0 {
		return "", err
	}
	oldest := waiting[0]
	history, err := pgdata.ReadTimelines(dataDir, 0)
	if err != nil || !isForkSegment(oldest, history, SegmentSize(dataDir)) {
		return "", err
	}
	dir, err := fsx.OpenRoot(status)
	if err != nil {
		return "", fmt.Errorf("list unarchived WAL: %w", err)
	}
	defer func() { _ = dir.Close() }()
	// A mark from the future is left by a step of the clock.
	if mark, err := dir.Stat(oldest + ".ready"); err == nil && time.Since(mark.ModTime()).Abs() < forkSegmentDelay {
		return "", nil
	}
	switch err := dir.Rename(oldest+".ready", oldest+".done"); {
	case errors.Is(err, fs.ErrNotExist): // it has just been archived
		return "", nil
	case err != nil:
		return "", fmt.Errorf("take a WAL file out of the queue for archiving: %w", err)
	}
	return oldest, fsx.SyncDir(status)
}

// isForkSegment reports whether a file is the segment in which history leaves an earlier timeline. A promotion gives that segment the
// suffix .partial, and a replica that follows the promotion leaves its name unchanged.
func isForkSegment(name string, history wal.History, segmentSize uint64) bool {
	segment, err := wal.ParseSegment(strings.TrimSuffix(name, ".partial"))
	if err != nil || segment.Timeline == history.Newest() {
		return false
	}
	i := history.Index(segment.Timeline)
	return i >= 0 && segment.Number(segmentSize) == history[i].End/segmentSize
}
