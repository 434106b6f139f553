package otherwriter

import (
	"testing"
	"time"

	"pgha/internal/base/wal"
	"pgha/internal/pg/pgbackrest"
)

func TestDecideKeptArchiving(t *testing.T) {
	at := func(minute int) time.Time { return time.Unix(1e9+60*int64(minute), 0) }
	for name, tc := range map[string]struct {
		own  []int // minutes after the generation began
		now  int
		want bool
	}{
		"busy":                               {[]int{-1, 0, 1}, 60, true},
		"idle":                               {[]int{-2, 2}, 60, true},
		"no file since":                      {[]int{-1}, 1, true},
		"the clock of the copy is ahead":     {[]int{-61}, -60, true},
		"the WAL has expired":                {[]int{9000, 9900}, 9900, true},
		"lost, and just back":                {[]int{-10}, 60, false},
		"lost, and archiving again":          {[]int{-10, 59, 60}, 60, false},
		"lost for longer than the retention": {[]int{9899, 9900}, 9900, false},
		"no WAL":                             {nil, 60, false},
	} {
		a := pgbackrest.Archive{Segments: map[wal.Segment]time.Time{{Timeline: 101}: at(-1), {Timeline: 102}: at(1)}}
		for i, minute := range tc.own {
			a.Segments[wal.Segment{Timeline: 1, File: uint32(i)}] = at(minute)
		}
		if got := decideKeptArchiving(a, 1, at(0), at(tc.now)); got != tc.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
