package updates

import (
	"testing"
	"time"
)

func TestMayWaitForWork(t *testing.T) {
	for _, c := range []struct {
		run, changes string
		minutes      int
		want         bool
	}{
		{"", "", 52, true},
		{"", "", 53, false},
		{"", "degraded", 0, false},
		{"waiting n2 n1", "", 0, false},
		{"waiting n2 n1", "on-demand", 0, false},
		{"restarting w n2 n1", "old-kernel", 0, false},
		{"restarting n2 n1", "old-kernel", 9, true},
		{"restarting n2 n1", "old-kernel", 11, false},
		{"restarting n2 n1", "old-kernel late", 0, false},
		{"restarting n2 n1", "old-kernel late late", 0, false},
		{"restarting n1", "old-kernel", 0, true},
		{"restarting n1", "old-postgres switched n2-leads", 0, true},
		{"restarting n1", "old-postgres switched n2-leads broken", 0, false},
	} {
		s := newSituation(c.run, c.changes)
		s.now = s.now.Add(time.Duration(c.minutes) * time.Minute)
		next, act := decideStep(s.run, s.observation)
		if got := mayWaitForWork(s.run, next, act, s.observation); got != c.want {
			t.Errorf("%q with %q after %d minutes: got %t", c.run, c.changes, c.minutes, got)
		}
	}
}
