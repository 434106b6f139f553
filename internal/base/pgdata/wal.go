package pgdata

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"pgha/internal/base/fsx"
)

// TimelinePlaceholder is the content of a history file that only reserves its timeline ID.
const TimelinePlaceholder = "# the number of this timeline is taken\n"

// WALPageSize is PostgreSQL's wal_block_size.
const WALPageSize = 8192

// recoveryPoints are the WAL positions in pg_control.
type recoveryPoints struct {
	checkpoint, consistent uint64
	timeline               int // of the checkpoint
}

// readRecoveryPoints parses ControlFileData of PostgreSQL 13 to 18. For any other file it returns the zero value.
func readRecoveryPoints(dir string) recoveryPoints {
	b, err := fsx.ReadFile(filepath.Join(dir, "global", "pg_control"))
	order := binary.NativeEndian
	if err != nil || len(b) < 144 || order.Uint32(b[8:]) < 1300 || order.Uint32(b[8:]) > 1800 {
		return recoveryPoints{}
	}
	return recoveryPoints{checkpoint: order.Uint64(b[32:]), timeline: int(order.Uint32(b[48:])), consistent: order.Uint64(b[136:])}
}

// CheckRecoverable returns an error if a stopped data directory lacks WAL that PostgreSQL needs to become consistent.
func CheckRecoverable(dir string) error {
	points := readRecoveryPoints(dir)
	if points.checkpoint != 0 && !hasWAL(dir, 0, points.checkpoint+1) {
		return errors.New("pg_wal lacks the last checkpoint")
	}
	// After a WAL switch, the page before the position is empty. A position just behind a page header has no record yet.
	if lsn := points.consistent; lsn > points.checkpoint && lsn%WALPageSize > longPageHeader && !hasWAL(dir, 0, lsn) {
		return fmt.Errorf("pg_wal ends before %X/%X, where the data becomes consistent", lsn>>32, uint32(lsn))
	}
	return nil
}

// WALReaches reports whether a data directory has the WAL up to lsn, on that timeline or a later one. PostgreSQL need not run.
func WALReaches(dir string, timeline int, lsn uint64) bool {
	points := readRecoveryPoints(dir)
	return points.timeline >= timeline && points.checkpoint >= lsn || hasWAL(dir, timeline, lsn)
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

// hasWAL reports whether a record covers the byte before end. A WAL switch covers the empty pages up to the end of its segment.
func hasWAL(dir string, minTimeline int, end uint64) bool {
	for path, timeline := range segments(dir) {
		address := (end - 1) / WALPageSize * WALPageSize
		page := readPage(path, address)
		for ; page != nil && usedBytes(page, address) == 0; page = readPage(path, address) {
			address -= WALPageSize
		}
		if timeline >= minTimeline && usedBytes(page, address) >= end-address {
			return true
		}
	}
	return false
}

// readPage returns the page at a WAL address, or nil if the segment does not cover that address.
func readPage(path string, address uint64) []byte {
	f, err := fsx.Open(path)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return nil
	}
	size, page := uint64(info.Size()), make([]byte, WALPageSize)
	if filepath.Base(path)[8:] != fmt.Sprintf("%08X%08X", address>>32, address%(1<<32)/size) {
		return nil
	}
	if _, err := f.ReadAt(page, int64(address%size)); err != nil {
		return nil
	}
	return page
}

// The sizes of XLogPageHeaderData, XLogLongPageHeaderData and XLogRecord; XLP_LONG_HEADER, XLOG_SWITCH and RM_XLOG_ID.
const shortPageHeader, longPageHeader, recordHeader, longHeaderFlag, switchInfo, xlogResource = 24, 40, 24, 2, 0x40, 0

// usedBytes returns the offset at which the records of a page end, which has no limit after a WAL switch. A recycled page has an older
// address, and counts as empty.
func usedBytes(page []byte, address uint64) uint64 {
	order := binary.NativeEndian
	if len(page) != WALPageSize || order.Uint64(page[8:]) != address {
		return 0
	}
	lengthAt := func(offset uint64) uint64 { return (uint64(order.Uint32(page[offset:])) + 7) &^ 7 }
	used := shortPageHeader + lengthAt(16) // the rest of the previous page's last record
	if order.Uint16(page[2:])&longHeaderFlag != 0 {
		used += longPageHeader - shortPageHeader
	}
	for used < WALPageSize && lengthAt(used) != 0 {
		if r := page[used:]; len(r) >= recordHeader && lengthAt(used) == recordHeader && r[16] == switchInfo && r[17] == xlogResource {
			return math.MaxUint64
		}
		used += lengthAt(used)
	}
	return min(used, WALPageSize)
}
