package pgdata

import (
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"pgha/internal/base/fsx"
)

// TimelinePlaceholder is the content of a history file that only reserves its timeline ID.
const TimelinePlaceholder = "# the number of this timeline is taken\n"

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
	if points.checkpoint == 0 {
		return nil
	}
	history, err := readLatestHistory(dir, points.timeline())
	if err != nil {
		return err
	}
	if !points.canFollow(history) {
		return fmt.Errorf("the data has diverged from timeline %d, which PostgreSQL follows as long as pg_wal/%s exists",
			history.newest(), historyName(history.newest()))
	}
	r := &walReader{dir: dir, history: history, segmentSize: points.segmentSize, deadline: deadline}
	defer r.close()
	if err := r.readCheckpoint(points.checkpoint); err != nil {
		return fmt.Errorf("pg_wal lacks the last checkpoint: %w", err)
	}
	consistent := max(points.checkpoint, points.consistent)
	if err := r.readRange(points.redo, consistent); err != nil {
		return fmt.Errorf("pg_wal ends before %s, where the data becomes consistent: %w", formatLSN(consistent), err)
	}
	if points.backupStart != 0 {
		if err := r.findBackupEnd(points.redo, points.backupStart); err != nil {
			return fmt.Errorf("pg_wal ends before the end of the base backup: %w", err)
		}
	}
	return nil
}

// WALReaches reports whether recovery of a data directory gets to a position: it is in the directory's timeline history, and the WAL
// has no gap between the redo position and it. PostgreSQL need not run. It reads every record, however long that takes.
func WALReaches(dir string, timeline int, lsn uint64) bool {
	return checkReaches(dir, timeline, lsn, time.Now().Add(math.MaxInt64)) == nil
}

// SegmentsReach is a quick [WALReaches] for periodic reports. It finds missing and truncated segments, but reads only the last two.
func SegmentsReach(dir string, timeline int, lsn uint64) bool {
	return checkReaches(dir, timeline, lsn, time.Time{}) == nil
}

func checkReaches(dir string, timeline int, lsn uint64, deadline time.Time) error {
	return withRecoveryPoints(dir, func(points recoveryPoints) error {
		history, err := readFollowedHistory(dir, points)
		if err != nil {
			return err
		}
		if !history.includes(timeline, lsn) {
			return fmt.Errorf("%s of timeline %d is not in the history of timeline %d", formatLSN(lsn), timeline, history.newest())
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

func formatLSN(lsn uint64) string { return fmt.Sprintf("%X/%X", lsn>>32, uint32(lsn)) }

// ParseLSN reads the position at the start of a text.
func ParseLSN(text string) (uint64, error) {
	var high, low uint32
	if _, err := fmt.Sscanf(text, "%X/%X", &high, &low); err != nil {
		return 0, fmt.Errorf("%q is not a WAL position", text)
	}
	return uint64(high)<<32 | uint64(low), nil
}

// NewestTimeline returns the highest timeline with a WAL segment in a data directory, or 0.
func NewestTimeline(dir string) (newest int) {
	for _, timeline := range segments(dir) {
		newest = max(newest, timeline)
	}
	return newest
}

// OpenNewestSegments opens up to limit WAL segments with the highest names, which are the recycled ones. It skips unreadable files.
func OpenNewestSegments(dir string, limit int) (files []*os.File) {
	paths := slices.Sorted(maps.Keys(segments(dir)))
	for _, path := range paths[max(0, len(paths)-limit):] {
		if f, err := fsx.Open(path); err == nil {
			files = append(files, f)
		}
	}
	return files
}

// segments returns the timeline of each WAL segment, by path.
func segments(dir string) map[string]int {
	found := map[string]int{}
	entries, _ := os.ReadDir(filepath.Join(dir, "pg_wal")) // unreadable WAL counts as missing
	for _, e := range entries {
		if name := e.Name(); len(name) == 24 {
			if timeline, err := strconv.ParseInt(name[:8], 16, 32); err == nil {
				found[filepath.Join(dir, "pg_wal", name)] = int(timeline)
			}
		}
	}
	return found
}
