package integrity

import (
	"slices"
	"testing"
	"time"

	"pgha/internal/pg/patroni"
)

func TestComparisonPlan(t *testing.T) {
	const day, never = 24 * 60, 1 << 30
	crashed := patroni.DataDirInfo{State: patroni.DataDirValid}
	clean := patroni.DataDirInfo{State: patroni.DataDirValid, CleanShutdown: true}
	for name, c := range map[string]struct {
		data               patroni.DataDirInfo
		promoted, rejoined int // minutes of uptime, as in want
		want               []int
	}{
		"a primary":               {clean, 0, 0, []int{60, day + 60}},
		"a replica":               {clean, never, 0, nil},
		"a new node":              {patroni.DataDirInfo{}, never, 0, nil},
		"a restart of the daemon": {patroni.DataDirInfo{State: patroni.DataDirValid, Running: true}, never, 0, nil},
		"a promotion":             {clean, 100, 0, []int{101, day + 101}},
		"a crashed primary":       {crashed, 0, 0, []int{2, day + 2}},
		"a crashed replica":       {crashed, never, 0, []int{2}},
		"a slow rejoin":           {crashed, never, 8, []int{2, 3, 4, 6, 9}},
	} {
		plan := newComparisonPlan(c.data)
		var got []int
		for minute := range 2 * day {
			if uptime := time.Duration(minute) * time.Minute; plan.advance(uptime, minute >= c.promoted) {
				got = append(got, minute)
				plan.record(uptime, minute >= c.rejoined)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: compares at %v, want %v", name, got, c.want)
		}
	}
}
