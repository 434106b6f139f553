package pgdata

import (
	"context"

	"pgha/internal/base/wal"
)

// TimelinePlaceholder has moved to package wal.
const TimelinePlaceholder = wal.HistoryPlaceholder

// WALRemains is the former [WALRun].
type WALRemains struct {
	Timeline int
	LSN      uint64
	Files    []string
}

// LastWAL is the former [FindLastWAL].
func LastWAL(ctx context.Context, dir string) (WALRemains, error) {
	run, err := FindLastWAL(ctx, dir)
	return WALRemains{int(run.Timeline), run.LSN, run.Files}, err
}

// WALAfter is the former [FindWALAfter].
func WALAfter(ctx context.Context, dir string, timeline int, lsn uint64, follow int) (WALRemains, error) {
	run, err := FindWALAfter(ctx, dir, uint32(timeline), lsn, uint32(follow))
	return WALRemains{int(run.Timeline), run.LSN, run.Files}, err
}
