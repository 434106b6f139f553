package warm

import (
	"os"
	"testing"
	"time"

	"pgha/tests/kit/must"
)

func TestBudgetAllowsOneFillAndThenASustainedRate(t *testing.T) {
	const capacity = 1 << 30 / pageSize
	var b readBudget
	now := time.Now()
	for i, round := range []struct {
		after        time.Duration
		pages, reads int
	}{
		{0, readPages, capacity / readPages},
		{0, 1, 0},
		{time.Minute, readPages, 60 * 8},
		{time.Minute, 1, 60 * 32},
		{1000 * time.Hour, readPages, capacity / readPages},
	} {
		now = now.Add(round.after)
		b.refill(now)
		reads := 0
		for b.take(round.pages, capacity) {
			reads++
		}
		if reads != round.reads {
			t.Errorf("round %d: %d reads, want %d", i, reads, round.reads)
		}
	}
}

func TestLoadOnlyCountsWhenTheBudgetIsSpent(t *testing.T) {
	// With this value of active, a read would fail.
	l := &loader{dataDir: t.TempDir(), capacity: 100, budget: readBudget{spent: 100}, active: func() bool { return false }}
	writePages(t, l.dataDir, "base/1/1", 0)
	must.Succeed(t, os.Truncate(l.dataDir+"/base/1/1", pageSize))
	if _, err := l.load(t.Context(), []cachedFile{{"base/1/1", bitmap{1}}}); err != nil || l.wanted != 1 {
		t.Errorf("%d pages, %v; want 1", l.wanted, err)
	}
}
