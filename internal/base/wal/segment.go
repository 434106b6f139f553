package wal

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// The size of a segment is a power of two that initdb's --wal-segsize sets for the life of a database.
const (
	MinSegmentSize     = 1 << 20
	DefaultSegmentSize = 16 << 20
	MaxSegmentSize     = 1 << 30
)

// Segment identifies a WAL file by the three numbers in its name. The zero value stands for no file, because there is no timeline 0.
type Segment struct {
	Timeline uint32
	Log      uint32 // the upper half of the file's positions, so each value covers 4 GB of WAL
	File     uint32 // the index of the file within these 4 GB
}

// fieldDigits is the length of each number in the name of a segment or a history file.
const fieldDigits = 8

// parseField parses one number of a file name. PostgreSQL writes and finds only names in upper case.
func parseField(digits string) (number uint32, ok bool) {
	if len(digits) != fieldDigits || strings.ContainsAny(digits, "abcdef") {
		return 0, false
	}
	parsed, err := strconv.ParseUint(digits, 16, 32)
	return uint32(parsed), err == nil
}

// ParseSegment parses a name such as 000000010000000A000000FF. It refuses a name with a suffix, such as .partial.
func ParseSegment(name string) (Segment, error) {
	if len(name) == 3*fieldDigits {
		timeline, hasTimeline := parseField(name[:fieldDigits])
		log, hasLog := parseField(name[fieldDigits : 2*fieldDigits])
		file, hasFile := parseField(name[2*fieldDigits:])
		if hasTimeline && hasLog && hasFile {
			return Segment{Timeline: timeline, Log: log, File: file}, nil
		}
	}
	return Segment{}, fmt.Errorf("%q is not the name of a WAL file", name)
}

// IsSegmentName reports whether [ParseSegment] accepts a name.
func IsSegmentName(name string) bool {
	_, err := ParseSegment(name)
	return err == nil
}

// String returns the file name.
func (s Segment) String() string { return fmt.Sprintf("%08X%08X%08X", s.Timeline, s.Log, s.File) }

// Start returns the position of the segment's first byte, if segments have the given size.
func (s Segment) Start(size uint64) uint64 { return uint64(s.Log)<<32 + uint64(s.File)*size }

// Number counts the segments of the given size from the start of the WAL. The position lsn lies in the segment number lsn/size.
func (s Segment) Number(size uint64) uint64 { return uint64(s.Log)*filesPerLog(size) + uint64(s.File) }

// SegmentAt returns a timeline's segment with the given [Segment.Number].
func SegmentAt(timeline uint32, number, size uint64) Segment {
	return Segment{Timeline: timeline, Log: uint32(number / filesPerLog(size)), File: uint32(number % filesPerLog(size))}
}

func filesPerLog(size uint64) uint64 { return (1 << 32) / size }

// Compare orders segments as PostgreSQL writes them: by position, and then by timeline, because a timeline starts in the segment in
// which it forks from its parent. The alphabetical order of the names differs: it puts the timeline first.
func (s Segment) Compare(other Segment) int {
	return cmp.Or(cmp.Compare(s.Log, other.Log), cmp.Compare(s.File, other.File), cmp.Compare(s.Timeline, other.Timeline))
}
