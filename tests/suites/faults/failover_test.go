//go:build integration || full

package faults

import (
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

// TestFailover checks the clients' history across the two main failures. Unlike TestFaults it sets
// no limit on the outage and accepts additional failovers, so a slow machine cannot fail it.
func TestFailover(t *testing.T) {
	c := newRealisticCluster(t, clustertest.TolerantProfile).closeOnCleanup(t)
	for _, f := range []struct {
		name   string
		inject func(*trial) (heal func())
	}{
		{"power cut", func(r *trial) func() {
			r.powerOff(r.primary)
			return func() { r.powerOn(r.primary) }
		}},
		// Clients still reach the old primary, so only fencing prevents split-brain.
		{"partition", func(r *trial) func() {
			healWitness, healReplica := r.partition(r.primary, "witness"), r.partition(r.primary, r.replica)
			return func() { healWitness(); healReplica() }
		}},
	} {
		passed := t.Run(f.name, func(t *testing.T) {
			r := c.startTrial(t, 1)
			heal := f.inject(r)
			r.waitForWriteOn(r.replica)
			heal()
			rec := r.finish()
			r.checkSynchronous(rec)
			c.fixture.Check(t, safety.LostCommits, "n1", "--node", otherDataHost(rec.primary))
			t.Logf("%d operations; %s", len(rec.ops), describeTerms(rec.terms))
		})
		if !passed {
			t.Fatal("the cluster may be broken, so the remaining faults are not injected")
		}
	}
}
