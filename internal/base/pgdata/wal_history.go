package pgdata

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"pgha/internal/base/fsx"
	"pgha/internal/base/wal"
)

// readLatestHistory returns the history that a standby on the current timeline follows when it starts: that of the last consecutive
// history file. Placeholders at the end do not count, because the launcher removes them before a start.
func readLatestHistory(dir string, current uint32) (wal.History, error) {
	latest := current
	for {
		if _, err := os.Lstat(filepath.Join(dir, "pg_wal", wal.HistoryName(latest+1))); err != nil {
			break
		}
		latest++
	}
	for ; ; latest-- {
		history, err := readHistory(dir, latest)
		hasAncestors := len(history) > 1 // unlike a placeholder
		if err != nil || hasAncestors || latest == current {
			return history, err
		}
	}
}

// HasDiverged reports whether the data has changes that the latest timeline in pg_wal lacks. A standby fetches that history from
// its primary.
func HasDiverged(dir string) (bool, error) {
	points, err := readRecoveryPoints(dir)
	if err != nil {
		return false, err
	}
	history, err := readLatestHistory(dir, points.timeline())
	if err != nil {
		return false, err
	}
	return !points.canFollow(history), nil
}

// FindAbandonedTimeline returns a timeline that the data could continue on, but that is no ancestor of the latest timeline in pg_wal.
// abandoned is 0 if there is none, or if the data has diverged from the latest timeline.
func FindAbandonedTimeline(dir string) (abandoned, latest uint32, err error) {
	points, err := readRecoveryPoints(dir)
	if err != nil {
		return 0, 0, err
	}
	return findAbandonedTimeline(dir, points)
}

func findAbandonedTimeline(dir string, points recoveryPoints) (abandoned, latest uint32, err error) {
	latestHistory, err := readLatestHistory(dir, points.timeline())
	if err != nil {
		return 0, 0, err
	}
	latest = latestHistory.Newest()
	if !points.canFollow(latestHistory) {
		return 0, latest, nil
	}
	for timeline := points.timeline() + 1; timeline < latest; timeline++ {
		history, err := readHistory(dir, timeline)
		if err != nil {
			return 0, 0, err
		}
		continuesData := history.Index(points.timeline()) >= 0 // unlike a placeholder
		if continuesData && latestHistory.Index(timeline) < 0 {
			return timeline, latest, nil
		}
	}
	return 0, latest, nil
}

// readFollowedHistory is [readLatestHistory], unless the data has diverged from it: a running server then stays on its timeline.
func readFollowedHistory(dir string, points recoveryPoints) (wal.History, error) {
	history, err := readLatestHistory(dir, points.timeline())
	if err != nil || !points.canFollow(history) {
		return readHistory(dir, points.timeline())
	}
	return history, nil
}

// readHistory reads a timeline's history file. Without one, the timeline has no ancestors.
func readHistory(dir string, timeline uint32) (wal.History, error) {
	text, err := fsx.ReadFile(filepath.Join(dir, "pg_wal", wal.HistoryName(timeline)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the timeline history: %w", err)
	}
	history, err := wal.ParseHistory(timeline, text)
	if err != nil {
		return nil, fmt.Errorf("pg_wal/%s is damaged", wal.HistoryName(timeline))
	}
	return history, nil
}

// ReadTimelines returns a timeline after its ancestors. The timeline 0 stands for the one that the data directory is on.
func ReadTimelines(dir string, timeline uint32) (wal.History, error) {
	if timeline != 0 {
		return readHistory(dir, timeline)
	}
	points, err := readRecoveryPoints(dir)
	if err != nil {
		return nil, err
	}
	return readHistory(dir, points.timeline())
}
