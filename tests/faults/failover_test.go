//go:build integration || full

package faults

import (
	"testing"

	"pgha/tests/clustertest"
	"pgha/tests/safety"
)

// TestFailover checks the clients' history across the two main failures. Unlike TestFaults it sets
// no limit on the outage and accepts additional failovers, so a slow machine cannot fail it.
func TestFailover(t *testing.T) {
	for _, f := range []struct {
		name   string
		inject func(*trial) (heal func())
	}{
		{"power cut", func(r *trial) func() {
			r.powerOff(r.leader)
			return func() { r.powerOn(r.leader) }
		}},
		// Clients still reach the old primary, so only fencing prevents split-brain.
		{"partition", func(r *trial) func() {
			healWitness, healReplica := r.cut(r.leader, "witness"), r.cut(r.leader, r.replica)
			return func() { healWitness(); healReplica() }
		}},
	} {
		t.Run(f.name, func(t *testing.T) {
			c := newRealisticCluster(t, clustertest.TolerantProfile).closeAfter(t)
			r := c.begin(t, 1)
			heal := f.inject(r)
			r.servedBy(r.replica)
			heal()
			rec := r.finish()
			r.checkSynchronous(rec)
			c.fixture.Check(t, safety.LostCommits, "n1", "--node", otherThan(rec.primary))
			t.Logf("%d operations; %s", len(rec.ops), describeReigns(rec.reigns))
		})
	}
}
