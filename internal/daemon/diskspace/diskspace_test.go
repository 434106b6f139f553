package diskspace

import (
	"slices"
	"testing"
	"time"

	"pgha/internal/base/diskuse"
)

const mb, gb = 1 << 20, 1 << 30

func TestWarning(t *testing.T) {
	for _, tc := range []struct {
		name            string
		total, from, to uint64 // in GB; the free space falls evenly
		period          time.Duration
		warn            bool
		left            time.Duration
	}{
		{"at 78%", 50, 11, 11, time.Hour, false, never},
		{"at 82%", 50, 9, 9, time.Minute, true, never},
		{"a spike", 50, 9, 9, 20 * time.Second, false, never},
		{"growing", 50, 12, 8, time.Hour, true, 2 * time.Hour},
		{"large, at 88%", 250, 30, 30, 2 * time.Hour, false, never},
		{"large, with a burst", 250, 40, 20, 10 * time.Minute, false, 10 * time.Minute},
		{"large, growing for hours", 250, 60, 30, 3 * time.Hour, true, 3 * time.Hour},
		{"unreadable", 0, 0, 0, time.Hour, false, never},
	} {
		var h history
		var warn bool
		var left time.Duration
		start, steps := time.Now(), uint64(tc.period/time.Second)
		for i := range steps + 1 {
			space := diskuse.Space{Free: tc.from*gb - (tc.from-tc.to)*gb*i/steps, Total: tc.total * gb}
			warn, left = h.observe(space, start.Add(time.Duration(i)*time.Second))
		}
		if warn != tc.warn || (left-tc.left).Abs() > time.Minute {
			t.Errorf("%s: warning %v, %s left", tc.name, warn, left)
		}
	}
}

func TestDecideCandidates(t *testing.T) {
	files := diskuse.Temporary{1: gb, 2: 5 * gb, 3: mb}
	for free, want := range map[uint64][]int{50 * gb: nil, 5 * gb: nil, 3 * gb: {2, 1}} {
		if got, _ := decideCandidates(diskuse.Space{Free: free, Total: 100 * gb}, files); !slices.Equal(got, want) {
			t.Errorf("with %d GB free: %v, want %v", free/gb, got, want)
		}
	}
}
