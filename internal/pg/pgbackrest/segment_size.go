package pgbackrest

import "slices"

// The limits of initdb's --wal-segsize.
const (
	minSegmentSize = 1 << 20
	maxSegmentSize = 1 << 30
)

// SegmentSize derives the WAL segment size from the position and the file at which each backup ends. Only if all of them end in the
// first file of 4 GB do several sizes fit; the default is preferred then.
func SegmentSize(backups []Backup) uint64 {
	fits := func(size uint64) bool {
		return !slices.ContainsFunc(backups, func(b Backup) bool {
			// The file of a position on a boundary depends on the version of PostgreSQL.
			return b.StopLSN != 0 && b.To.number(size) != b.StopLSN/size && b.To.number(size) != (b.StopLSN-1)/size
		})
	}
	for size := uint64(minSegmentSize); size <= maxSegmentSize && !fits(DefaultSegmentSize); size *= 2 {
		if fits(size) {
			return size
		}
	}
	return DefaultSegmentSize
}
