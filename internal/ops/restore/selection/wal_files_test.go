package selection

import (
	"fmt"
	"testing"
	"time"

	"pgha/internal/base/wal"
	"pgha/internal/pg/pgbackrest"
)

func TestDropSearchFollowsTheTimeline(t *testing.T) {
	const size = wal.DefaultSegmentSize
	a := pgbackrest.Archive{
		Segments: map[wal.Segment]time.Time{},
		Forks:    map[uint32]wal.Fork{2: {Parent: 1, LSN: 5 * size}, 3: {Parent: 1, LSN: 3*size + 100}},
	}
	for timeline, numbers := range map[uint32][]uint32{1: {1, 2, 3, 4}, 2: {5}, 3: {3}} {
		for _, number := range numbers {
			a.Segments[wal.Segment{Timeline: timeline, File: number}] = time.Unix(int64(number), 0)
		}
	}
	files := WALFiles{}
	files.Add(nil, 1, a, 3, size, time.Unix(2, 0))
	if got, want := fmt.Sprint(files), "map[2:000000010000000000000002 3:000000030000000000000003]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
