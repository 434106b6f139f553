package pgdata

import (
	"context"
	"fmt"

	"pgha/internal/base/wal"
)

// Truncations has the least number of pages to which each relation was truncated, by [RelationKey].
type Truncations map[string]int64

// RelationKey identifies a relation's files. The database of a shared catalog is 0.
func RelationKey(database, filenode uint32) string { return fmt.Sprintf("%d/%d", database, filenode) }

// FindTruncations reads the WAL from the record at start up to end.
func FindTruncations(ctx context.Context, dir string, start, end uint64) (Truncations, error) {
	found := Truncations{}
	err := visitRecords(ctx, dir, start, end, func(record *walRecord) {
		key, pages, ok := record.truncation()
		if least, known := found[key]; ok && (!known || pages < least) {
			found[key] = pages
		}
	})
	return found, err
}

// FindOldestEnded returns the oldest transaction that ends or is prepared between the record at start and end, or 0 if none does.
// It leaves out those that were prepared before start: every server with that WAL has them, and does not abort them in a crash.
func FindOldestEnded(ctx context.Context, dir string, start, end uint64) (oldest uint32, err error) {
	if end <= start {
		return 0, nil
	}
	err = visitRecords(ctx, dir, start, end, func(record *walRecord) {
		_, ends := record.transactionEnd()
		xid := record.transaction() // 0 at the end of a prepared transaction
		isOlder := xid != 0 && (oldest == 0 || int32(xid-oldest) < 0)
		if (ends || record.isPrepare()) && isOlder {
			oldest = xid
		}
	})
	return oldest, err
}

func visitRecords(ctx context.Context, dir string, start, end uint64, visit func(*walRecord)) error {
	r, err := openFollowedWAL(dir)
	if err != nil {
		return err
	}
	defer r.close()
	err = r.seek(start)
	if err == nil {
		err = r.readUpTo(ctx, end, func() { visit(&r.record) })
	}
	if r.position < end { // a flush position can lie inside a record
		return fmt.Errorf("read the WAL since %s: %w", wal.FormatLSN(start), err)
	}
	return nil
}

// truncatedDatabaseAt is the offset of the database in xl_smgr_truncate.
const truncatedDatabaseAt = 8

// truncation decodes xl_smgr_truncate of storage_xlog.h, unless it affects only the maps.
func (r *walRecord) truncation() (key string, pages int64, ok bool) {
	const (
		storageResource, truncate, mainForkFlag = 2, 0x20, 1
		filenodeAt, flagsAt                     = 12, 16
	)
	if r.resource() != storageResource || r.kind() != truncate {
		return "", 0, false
	}
	key = RelationKey(r.mainField(truncatedDatabaseAt), r.mainField(filenodeAt))
	return key, int64(r.mainField(0)), r.mainField(flagsAt)&mainForkFlag != 0
}

// Mismatch says how a data directory's WAL differs from other WAL of the same timeline. That happens if a crash recovery ends too
// early: the server then skips to the next segment, and writes a shutdown checkpoint over positions that it had used before.
type Mismatch int

// The values of [Mismatch].
const (
	NoMismatch Mismatch = iota // also if the WAL cannot be read
	EndedEarly                 // this WAL was closed before the position
	Continues                  // this WAL has an ordinary record across the position
)

// FindMismatch takes a position at which a record of the other WAL ends. It reads about one segment.
func FindMismatch(dir string, timeline uint32, lsn uint64) Mismatch {
	r, err := openFollowedWAL(dir)
	if err != nil {
		return NoMismatch
	}
	defer r.close()
	i := r.history.Index(timeline)
	hasPosition := i >= 0 && r.history.Begin(i) < lsn && lsn <= r.history[i].End
	if r.segmentSize == 0 || !hasPosition {
		return NoMismatch
	}
	r.position = lsn - 1
	err = r.skipToSegment(r.position / r.segmentSize)
	for err == nil && r.position < lsn {
		err = r.readRecord()
	}
	switch {
	case err != nil, r.position == lsn, r.previous >= lsn:
		return NoMismatch
	case r.previous != 0 && (r.record.is(xlogSwitch) || r.record.is(xlogCheckpointShutdown)):
		return EndedEarly
	}
	return Continues
}

func openFollowedWAL(dir string) (*walReader, error) {
	points, err := readRecoveryPoints(dir)
	if err != nil {
		return nil, err
	}
	history, err := readFollowedHistory(dir, points)
	if err != nil {
		return nil, err
	}
	return &walReader{dir: dir, history: history, segmentSize: points.segmentSize}, nil
}
