package databases

import "testing"

func TestMayBeStranded(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*strandedFacts)
		want   bool
	}{
		"a failover followed the rewind":      {func(*strandedFacts) {}, true},
		"another failover followed the stop":  {func(f *strandedFacts) { f.stoppedFor, f.primaryTimeline = 3, 4 }, true},
		"already stopped for this primary":    {func(f *strandedFacts) { f.stoppedFor = 3 }, false},
		"diverged after the stop":             {func(f *strandedFacts) { f.stoppedFor, f.hasDiverged = 3, true }, true},
		"diverged, but paused":                {func(f *strandedFacts) { f.isHeld, f.hasDiverged = true, true }, false},
		"the source of the rewind still runs": {func(f *strandedFacts) { f.primaryTimeline = 2 }, false},
		"no other node is the primary":        {func(f *strandedFacts) { f.primaryTimeline = 0 }, false},
		"Patroni would not start it again":    {func(f *strandedFacts) { f.isHeld = true }, false},
	} {
		f := strandedFacts{timeline: 2, primaryTimeline: 3}
		c.change(&f)
		if got := mayBeStranded(f); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
