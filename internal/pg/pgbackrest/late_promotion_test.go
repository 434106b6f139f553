package pgbackrest

import (
	"testing"
	"time"

	"pgha/internal/base/wal"
)

// Timelines 2 and 11 both leave timeline 1 in its last segment. Timeline 11 starts in minute 20.
func TestSpanAtWithTwoChildren(t *testing.T) {
	minute := func(n int64) time.Time { return time.Unix(60*n, 0) }
	for _, c := range []struct {
		name           string
		forkOf11       wal.Fork
		startOf2, time int64
		want           uint32
	}{
		{"2 lacks commits and is archived late", wal.Fork{Parent: 1, LSN: 600}, 30, 5, 11},
		{"2 lacks commits and is archived first", wal.Fork{Parent: 1, LSN: 600}, 10, 5, 11},
		{"2 has the same commits and is archived late", wal.Fork{Parent: 1, LSN: 500}, 30, 19, 11},
		{"after the late promotion", wal.Fork{Parent: 1, LSN: 600}, 30, 40, 11},
		{"2 serves until a forced failover", wal.Fork{Parent: 1, LSN: 600}, 10, 15, 2},
		{"2 has the same commits and is archived first", wal.Fork{Parent: 1, LSN: 500}, 10, 9, 2},
		{"11 lacks commits", wal.Fork{Parent: 1, LSN: 400}, 10, 5, 2},
		{"11 is a restore", wal.Fork{Parent: 1, LSN: 600, Targeted: true}, 10, 5, 2},
	} {
		a := Archive{Forks: map[uint32]wal.Fork{2: {Parent: 1, LSN: 500}, 11: c.forkOf11}}
		spans := []TimelineSpan{{Timeline: 1}, {Timeline: 2, Start: minute(c.startOf2)}, {Timeline: 11, Start: minute(20)}}
		if got := a.SpanAt(spans, minute(c.time), wal.DefaultSegmentSize).Timeline; got != c.want {
			t.Errorf("%s: got timeline %d, want %d", c.name, got, c.want)
		}
	}
}
