package pgbackrest

import (
	"cmp"
	"math"
	"testing"
	"time"

	"pgha/internal/base/wal"
)

func TestContinuationOf(t *testing.T) {
	const size = wal.DefaultSegmentSize
	a := Archive{
		Segments: map[wal.Segment]time.Time{},
		Forks:    map[uint32]wal.Fork{2: {Parent: 1, LSN: 6*size + 80}, 3: {Parent: 2, LSN: 8 * size}},
	}
	for timeline, files := range map[uint32][]uint32{1: {2, 4, 5}, 2: {6, 7}} {
		for _, file := range files {
			a.Segments[wal.Segment{Timeline: timeline, File: file}] = time.Unix(int64(file), 0)
		}
	}
	for name, tc := range map[string]struct {
		timeline, highest, follows uint32
		lsn                        uint64
		files                      int
		broken                     bool
	}{
		"at the end":            {timeline: 2, lsn: 8 * size},
		"on a later timeline":   {timeline: 4, lsn: 5 * size},
		"inside the last file":  {timeline: 2, lsn: 7*size + 8, follows: 2, files: 1},
		"before a failover":     {timeline: 1, lsn: 4*size + 8, follows: 2, files: 4},
		"at the fork":           {timeline: 1, lsn: 6*size + 80, follows: 2, files: 2},
		"past the fork":         {timeline: 1, lsn: 6*size + 88, follows: 2, broken: true},
		"before a gap":          {timeline: 1, lsn: 2 * size, follows: 2, files: 1, broken: true},
		"an overruled timeline": {timeline: 1, highest: 1, lsn: 4 * size, follows: 1, files: 2},
	} {
		c := a.ContinuationOf(tc.timeline, tc.lsn, cmp.Or(tc.highest, math.MaxUint32), size)
		if c.Timeline != tc.follows || c.Files != tc.files || c.Broken != tc.broken {
			t.Errorf("%s: got %+v", name, c)
		}
	}
}
