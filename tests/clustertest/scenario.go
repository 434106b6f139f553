package clustertest

import (
	"testing"
	"time"

	"pgha/internal/lab/testbed"
	"pgha/tests/safety"
)

// Setup runs prepare now, and again on each lab that replaces this one before t ends. All state
// that several scenarios of a test rely on is created here, including variables such as the primary's name.
func (r *Cluster) Setup(t *testing.T, prepare func(*testing.T)) {
	t.Helper()
	outer := len(r.setups)
	r.setups = append(r.setups, prepare)
	t.Cleanup(func() { r.setups = r.setups[:outer] })
	prepare(t)
}

// Scenario runs a subtest that relies on Setup only, so it can be selected alone with -run.
// After a failure the state of the hosts is unknown, and the next scenario gets a new lab.
func (r *Cluster) Scenario(t *testing.T, name string, run func(*testing.T)) {
	t.Helper()
	passed := t.Run(name, func(t *testing.T) {
		t.Cleanup(func() { r.showLogsIfFailed(t) })
		run(t)
	})
	if passed {
		return
	}
	Must(t, r.destroy())
	r.createLab(t)
	for _, prepare := range r.setups {
		prepare(t)
	}
}

// Step is a Scenario that runs UnderWrites.
func (r *Cluster) Step(t *testing.T, name string, run func(*testing.T, *testbed.Writer)) {
	t.Helper()
	r.Scenario(t, name, func(t *testing.T) { r.UnderWrites(t, run) })
}

// UnderWrites calls run while a client writes through both data nodes. The cluster must be healthy
// before and after, and must still have every acknowledged commit. The longest outage is logged.
func (r *Cluster) UnderWrites(t *testing.T, run func(*testing.T, *testbed.Writer)) {
	t.Helper()
	r.AwaitHealthy(t)
	w, err := r.StartWriter(t.Context(), r.NextID(), "n1", "n2")
	Must(t, err)
	t.Cleanup(func() { w.Stop() })
	r.AwaitCommit(t, w)
	run(t, w)
	r.AwaitHealthy(t)
	r.AwaitCommit(t, w)
	writes := w.Stop()
	outage, _, _ := testbed.LongestOutage(writes)
	t.Logf("%d commits, %d errors, longest outage %s",
		len(testbed.Acked(writes)), len(testbed.Failed(writes)), outage.Round(time.Millisecond))
	r.Writes = append(r.Writes, writes...)
	r.RequireNoLostCommits(t)
	if r.Fixture != nil {
		r.Fixture.Check(t, safety.LostCommits, "n1")
	}
}
