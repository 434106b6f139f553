package pgdata

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/wal"
)

// WALPageSize is PostgreSQL's wal_block_size.
const WALPageSize = 8192

// walReadTime limits how long [CheckRecoverable] verifies records; a start of PostgreSQL finds what it has missed. Afterwards it
// reads only the last two segments, and requires the others to have their full size.
const walReadTime = 10 * time.Second

// CheckRecoverable returns an error if a data directory lacks WAL that PostgreSQL needs to start as a standby and become consistent,
// or if its control file does not tell. Nothing records where a crashed primary's WAL ended: use [WALReaches] for its last commits.
func CheckRecoverable(dir string) error {
	deadline := time.Now().Add(walReadTime)
	return withRecoveryPoints(dir, func(points recoveryPoints) error { return checkRecoverable(dir, points, deadline) })
}

func checkRecoverable(dir string, points recoveryPoints, deadline time.Time) error {
	if points.checkpoint == 0 { // the control file names no WAL that could be missing
		return nil
	}
	history, err := readLatestHistory(dir, points.timeline())
	if err != nil {
		return err
	}
	if !points.canFollow(history) {
		return fmt.Errorf("the data has diverged from timeline %d, which PostgreSQL follows as long as pg_wal/%s exists",
			history.Newest(), wal.HistoryName(history.Newest()))
	}
	r := &walReader{dir: dir, history: history, segmentSize: points.segmentSize, deadline: deadline}
	defer r.close()
	if err := r.readCheckpoint(points.checkpoint); err != nil {
		return fmt.Errorf("pg_wal lacks the last checkpoint: %w", err)
	}
	consistent := max(points.checkpoint, points.consistent)
	if err := r.readRange(points.redo, consistent); err != nil {
		return fmt.Errorf("pg_wal ends before %s, where the data becomes consistent: %w", wal.FormatLSN(consistent), err)
	}
	if points.backupStart != 0 {
		if err := r.findBackupEnd(points.redo, points.backupStart); err != nil {
			return fmt.Errorf("pg_wal ends before the end of the base backup: %w", err)
		}
	}
	return nil
}

// FindAwaitedRecord returns the position of a WAL record that recovery must replay although the primary may not have written it, or 0.
// pg_rewind demands WAL up to the primary's insert position. On an empty page, that lies past the end of the last record.
func FindAwaitedRecord(dir string) (uint64, error) {
	points, err := readRecoveryPoints(dir)
	if err != nil || points.segmentSize == 0 || !followsPageHeader(points.consistent, points.segmentSize) {
		return 0, err
	}
	return points.consistent, nil
}

// WALReaches reports whether recovery of a data directory gets to a position: it is in the directory's timeline history, and the WAL
// has no gap between the redo position and it. PostgreSQL need not run. It reads every record, however long that takes.
func WALReaches(dir string, timeline uint32, lsn uint64) bool {
	return checkReaches(dir, timeline, lsn, time.Now().Add(math.MaxInt64)) == nil
}

// SegmentsReach is a quick [WALReaches] for periodic reports. It finds missing and truncated segments, but reads only the last two.
func SegmentsReach(dir string, timeline uint32, lsn uint64) bool {
	return checkReaches(dir, timeline, lsn, time.Time{}) == nil
}

func checkReaches(dir string, timeline uint32, lsn uint64, deadline time.Time) error {
	return withRecoveryPoints(dir, func(points recoveryPoints) error {
		history, err := readFollowedHistory(dir, points)
		if err != nil {
			return err
		}
		if !history.Includes(timeline, lsn) {
			return fmt.Errorf("%s of timeline %d is not in the history of timeline %d", wal.FormatLSN(lsn), timeline, history.Newest())
		}
		r := &walReader{dir: dir, history: history, segmentSize: points.segmentSize, deadline: deadline}
		defer r.close()
		return r.readRange(points.redo, lsn)
	})
}

// withRecoveryPoints repeats a failed check if the redo position has moved meanwhile: a running server then removes the segments
// before it.
func withRecoveryPoints(dir string, check func(recoveryPoints) error) error {
	const maxAttempts = 10
	var failure error
	var redo uint64
	for range maxAttempts {
		points, err := readRecoveryPoints(dir)
		if err != nil {
			return err
		}
		if failure != nil && points.redo == redo {
			break
		}
		redo = points.redo
		if failure = check(points); failure == nil {
			break
		}
	}
	return failure
}

// NewestTimeline returns the highest timeline with a WAL segment in a data directory, or 0.
func NewestTimeline(dir string) uint32 {
	segments := listSegments(dir)
	if len(segments) == 0 {
		return 0
	}
	return segments[len(segments)-1].Timeline
}

// OpenNewestSegments opens up to limit WAL segments with the highest names, which are the recycled ones. It skips unreadable files.
func OpenNewestSegments(dir string, limit int) (files []*os.File) {
	segments := listSegments(dir)
	for _, segment := range segments[max(0, len(segments)-limit):] {
		if f, err := fsx.Open(segmentPath(dir, segment)); err == nil {
			files = append(files, f)
		}
	}
	return files
}

// listSegments returns the WAL segments of a data directory in the order of their names: by timeline, and then by position.
func listSegments(dir string) (segments []wal.Segment) {
	entries, _ := os.ReadDir(filepath.Join(dir, "pg_wal")) // unreadable WAL counts as missing
	for _, e := range entries {
		if segment, err := wal.ParseSegment(e.Name()); err == nil {
			segments = append(segments, segment)
		}
	}
	return segments
}

func segmentPath(dir string, segment wal.Segment) string {
	return filepath.Join(dir, "pg_wal", segment.String())
}
