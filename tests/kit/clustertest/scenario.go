package clustertest

import (
	"testing"
	"time"

	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// Setup runs prepare now, and again on each lab that replaces this one before t ends. All state
// that several scenarios of a test rely on is created here, including variables such as the primary's name.
func (c *Cluster) Setup(t *testing.T, prepare func(*testing.T)) {
	t.Helper()
	outer := len(c.setups)
	c.setups = append(c.setups, prepare)
	t.Cleanup(func() { c.setups = c.setups[:outer] })
	prepare(t)
}

// Scenario runs a subtest that relies on Setup only, so it can be selected alone with -run.
// After a failure the state of the hosts is unknown, and the next scenario gets a new lab.
func (c *Cluster) Scenario(t *testing.T, name string, run func(*testing.T)) {
	t.Helper()
	passed := t.Run(name, func(t *testing.T) {
		t.Cleanup(func() { c.showLogsIfFailed(t) })
		run(t)
	})
	if passed {
		return
	}
	Must(t, c.destroy())
	c.createLab(t)
	for _, prepare := range c.setups {
		prepare(t)
	}
}

// Step is a Scenario that runs UnderWrites.
func (c *Cluster) Step(t *testing.T, name string, run func(*testing.T, *testbed.Writer)) {
	t.Helper()
	c.Scenario(t, name, func(t *testing.T) { c.UnderWrites(t, run) })
}

// UnderWrites calls run while a client writes through both data nodes. The cluster must be healthy
// before and after, and must still have every acknowledged commit. The longest outage is logged.
func (c *Cluster) UnderWrites(t *testing.T, run func(*testing.T, *testbed.Writer)) {
	t.Helper()
	c.AwaitHealthy(t)
	w, err := c.StartWriter(t.Context(), c.NextID(), "n1", "n2")
	Must(t, err)
	t.Cleanup(func() { w.Stop() })
	c.AwaitCommit(t, w)
	run(t, w)
	c.AwaitHealthy(t)
	c.AwaitCommit(t, w)
	writes := w.Stop()
	outage, _, _ := testbed.LongestOutage(writes)
	t.Logf("%d commits, %d errors, longest outage %s",
		len(testbed.Acked(writes)), len(testbed.Failed(writes)), outage.Round(time.Millisecond))
	c.Writes = append(c.Writes, writes...)
	c.RequireNoLostCommits(t)
	if c.Fixture != nil {
		c.Fixture.Check(t, safety.LostCommits, "n1")
	}
}
