package databases

import "testing"

func TestAwaitsAbandonedTimeline(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*targetFacts)
		want   bool
	}{
		"stuck":                                {func(*targetFacts) {}, true},
		"stuck again after another promotion":  {func(f *targetFacts) { f.stoppedFor = 4 }, true},
		"no timeline was abandoned":            {func(f *targetFacts) { f.abandoned = 0 }, false},
		"still replaying":                      {func(f *targetFacts) { f.hasReplayed = true }, false},
		"the primary's history is not fetched": {func(f *targetFacts) { f.latest = 6 }, false},
		"no other node is the primary":         {func(f *targetFacts) { f.primaryTimeline = 0 }, false},
		"already stopped for this primary":     {func(f *targetFacts) { f.stoppedFor = 104 }, false},
		"Patroni would not start it again":     {func(f *targetFacts) { f.isHeld = true }, false},
	} {
		f := targetFacts{abandoned: 5, latest: 104, primaryTimeline: 104}
		c.change(&f)
		if got := awaitsAbandonedTimeline(f); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
