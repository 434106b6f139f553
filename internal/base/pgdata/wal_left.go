package pgdata

import (
	"encoding/binary"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sort"

	"pgha/internal/base/fsx"
)

// WALFrom returns the size of the named segment and of those that follow it on its timeline. It reads only a few headers.
func WALFrom(dir, segment string) uint64 {
	const timelineDigits = 8
	paths := slices.DeleteFunc(slices.Sorted(maps.Keys(segments(dir))), func(path string) bool {
		name := filepath.Base(path)
		return name < segment || name[:timelineDigits] != segment[:timelineDigits]
	})
	used := sort.Search(len(paths), func(i int) bool { return usedSize(paths[i]) == 0 })
	if used == 0 {
		return 0
	}
	return uint64(used) * usedSize(paths[0])
}

// usedSize returns the size of a segment, or 0 if it is unreadable or only recycled, so that its header has an older address.
func usedSize(path string) uint64 {
	const addressAt, sizeAt = 8, 32 // in XLogLongPageHeaderData
	file, err := fsx.Open(path)
	if err != nil {
		return 0
	}
	defer func() { _ = file.Close() }()
	var header [sizeAt + 4]byte
	if _, err := file.ReadAt(header[:], 0); err != nil {
		return 0
	}
	var timeline, high, low uint64
	_, err = fmt.Sscanf(filepath.Base(path), "%8X%8X%8X", &timeline, &high, &low)
	size := uint64(binary.NativeEndian.Uint32(header[sizeAt:]))
	if err != nil || binary.NativeEndian.Uint64(header[addressAt:]) != high<<32+low*size {
		return 0
	}
	return size
}
