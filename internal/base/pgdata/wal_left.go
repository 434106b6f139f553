package pgdata

import (
	"encoding/binary"
	"slices"
	"sort"

	"pgha/internal/base/fsx"
	"pgha/internal/base/wal"
)

// WALFrom returns the size of the named segment and of those that follow it on its timeline. It reads only a few headers.
func WALFrom(dir, name string) uint64 {
	first, err := wal.ParseSegment(name)
	if err != nil {
		return 0
	}
	segments := slices.DeleteFunc(listSegments(dir), func(s wal.Segment) bool {
		return s.Timeline != first.Timeline || s.Compare(first) < 0
	})
	used := sort.Search(len(segments), func(i int) bool { return usedSize(dir, segments[i]) == 0 }) // recycled segments come last
	if used == 0 {
		return 0
	}
	return uint64(used) * usedSize(dir, segments[0])
}

// usedSize returns the size of a segment, or 0 if it is unreadable or only recycled, so that its header has an older address.
func usedSize(dir string, segment wal.Segment) uint64 {
	const sizeAt = 32 // the offset of xlp_seg_size in XLogLongPageHeaderData
	file, err := fsx.Open(segmentPath(dir, segment))
	if err != nil {
		return 0
	}
	defer func() { _ = file.Close() }()
	var header [sizeAt + 4]byte
	if _, err := file.ReadAt(header[:], 0); err != nil {
		return 0
	}
	size := uint64(binary.NativeEndian.Uint32(header[sizeAt:]))
	if binary.NativeEndian.Uint64(header[pageAddressAt:]) != segment.Start(size) {
		return 0
	}
	return size
}
