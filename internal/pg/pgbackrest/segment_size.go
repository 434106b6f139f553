package pgbackrest

import (
	"slices"

	"pgha/internal/base/wal"
)

// SegmentSize derives the WAL segment size from the position and the file at which each backup ends. Only if all of them end in the
// first file of 4 GB do several sizes fit; the default is preferred then.
func SegmentSize(backups []Backup) uint64 {
	fits := func(size uint64) bool {
		return !slices.ContainsFunc(backups, func(b Backup) bool {
			// The file of a position on a boundary depends on the version of PostgreSQL.
			return b.StopLSN != 0 && b.To.Number(size) != b.StopLSN/size && b.To.Number(size) != (b.StopLSN-1)/size
		})
	}
	for size := uint64(wal.MinSegmentSize); size <= wal.MaxSegmentSize && !fits(wal.DefaultSegmentSize); size *= 2 {
		if fits(size) {
			return size
		}
	}
	return wal.DefaultSegmentSize
}
