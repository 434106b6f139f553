package pgdata

import (
	"bytes"
	"context"
	"fmt"
	"os"
)

// WALEnd is the end of the last complete record that recovery reaches in a data directory.
type WALEnd struct {
	Timeline    uint32
	LSN         uint64
	SegmentSize uint64
	// LastRecord is where that record begins.
	LastRecord uint64

	record walRecord
}

// FindWALEnd reads the WAL from the last checkpoint on. PostgreSQL need not run.
func FindWALEnd(ctx context.Context, dir string) (WALEnd, error) {
	var end WALEnd
	err := withRecoveryPoints(dir, func(points recoveryPoints) error {
		history, err := readFollowedHistory(dir, points)
		if err != nil {
			return err
		}
		r := &walReader{dir: dir, history: history, segmentSize: points.segmentSize}
		defer r.close()
		if err := r.readCheckpoint(points.checkpoint); err != nil {
			return fmt.Errorf("pg_wal lacks the last checkpoint: %w", err)
		}
		for more := true; more && ctx.Err() == nil; more = r.readRecord() == nil {
			end = WALEnd{LSN: r.position, SegmentSize: points.segmentSize, LastRecord: r.previous, record: r.record}
		}
		end.Timeline = history.TimelineAt(end.LastRecord)
		return ctx.Err()
	})
	return end, err
}

// IsIn reports whether other WAL has the same last record, and so continues this WAL. Segments are numbered by their position.
// An error is one of open.
func (e WALEnd) IsIn(open func(segment uint64) (*os.File, error)) (bool, error) {
	var openErr error
	r := &walReader{segmentSize: e.SegmentSize, fetch: func(segment uint64) (file *os.File, _ error) {
		file, openErr = open(segment)
		return file, openErr
	}}
	defer r.close()
	if r.seek(e.LastRecord) != nil || r.readRecord() != nil {
		return false, openErr
	}
	return bytes.Equal(r.record[:recordHeader], e.record[:recordHeader]), nil // the header has the checksum
}
