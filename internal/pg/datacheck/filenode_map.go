package datacheck

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"path"

	"pgha/internal/base/poll"
)

// filenodeMapLayouts are those of PostgreSQL 14 and 15, with 62 entries and padding, and of later versions, with 64 entries.
var filenodeMapLayouts = []struct{ crcOffset, size int }{{504, 512}, {520, 524}}

func isFilenodeMap(name string) bool { return path.Base(name) == "pg_filenode.map" }

func isValidFilenodeMap(data []byte) bool {
	const magic = 0x592717
	for _, layout := range filenodeMapLayouts {
		if len(data) < layout.size || binary.NativeEndian.Uint32(data) != magic {
			continue
		}
		crc := crc32.Checksum(data[:layout.crcOffset], crc32.MakeTable(crc32.Castagnoli))
		if crc == binary.NativeEndian.Uint32(data[layout.crcOffset:]) {
			return true
		}
	}
	return false
}

// readFilenodeMap returns the damage in a pg_filenode.map, or nil. It needs no session in that database, which the damage would refuse.
func (s *scanner) readFilenodeMap(ctx context.Context, file string) (*Finding, error) {
	for range rereads + 1 { // PostgreSQL 14 and 15 overwrite the file in place
		data, err := readSmall(s.DataDir, file)
		switch {
		case errors.Is(err, fs.ErrNotExist), isValidFilenodeMap(data):
			return nil, nil
		case isDiskError(err):
			return &Finding{Node: s.Self.Name, Fault: Unreadable, Range: Range{File: file}}, nil
		case err != nil:
			return nil, err
		}
		poll.Sleep(ctx, rereadDelay)
	}
	return &Finding{Node: s.Self.Name, Fault: InvalidFilenodeMap, Range: Range{File: file}}, nil
}
