package postgres

import (
	"testing"
	"time"

	"pgha/internal/base/procstat"
)

func TestShutdownStallsOnlyWithoutProgress(t *testing.T) {
	const never = 0
	for _, c := range []struct {
		name      string
		step      procstat.Activity // the counters grow by these amounts with each sample
		interval  time.Duration
		stalledAt uint64 // the number of the sample
	}{
		{"a forgotten checkpointer", procstat.Activity{State: 'S'}, time.Second, 31},
		{"a process that only wakes up", procstat.Activity{State: 'S', Bytes: 128, Sleeps: 100}, time.Second, 31},
		{"a suspended process", procstat.Activity{State: 'T'}, time.Second, 31},
		{"an endless loop", procstat.Activity{State: 'R', Sleeps: 100}, time.Second, 121},
		{"a dead disk", procstat.Activity{State: 'D'}, time.Second, 121},
		{"a host that freezes between samples", procstat.Activity{State: 'S'}, time.Hour, 11},
		{"a slow checkpoint or WAL sender", procstat.Activity{State: 'S', Bytes: 8192}, time.Second, never},
		{"a long fsync", procstat.Activity{State: 'D', Sleeps: 1}, time.Second, never},
	} {
		var s Shutdown
		var stalledAt uint64
		for i := uint64(1); i < 3600 && stalledAt == never; i++ {
			a := procstat.Activity{State: c.step.State, Bytes: i * c.step.Bytes, Sleeps: i * c.step.Sleeps}
			if s.record(map[int]procstat.Activity{7: a, 8: {State: 'S'}}, time.Duration(i)*c.interval) {
				stalledAt = i
			}
		}
		if stalledAt != c.stalledAt {
			t.Errorf("%s: stalled at sample %d, want %d", c.name, stalledAt, c.stalledAt)
		}
	}
}
