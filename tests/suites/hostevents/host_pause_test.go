//go:build full && extended

package hostevents

import (
	"net/http"
	"testing"
	"time"

	"pgha/tests/kit/clustertest"
)

func TestHostEvents(t *testing.T) {
	r := newAzureCluster(t, "steady")
	r.Scenario(t, "primary_paused", func(t *testing.T) { r.pauseAfterNotice(t, r.AwaitHealthy(t).Leader) })
	r.Scenario(t, "both_nodes", r.noticesOnBothNodes)
	r.Scenario(t, "witness_restart", func(t *testing.T) {
		r.metadata["witness"].announce("witness", "User", 10*time.Minute)
		r.awaitApproval(t, "witness", "User-witness")
		r.awaitEvent(t, "witness", "another node is the etcd leader")
		r.endEvents(t)
	})
}

// TestHostPauseWait needs an idle machine.
func TestHostPauseWait(t *testing.T) {
	r := newAzureCluster(t, "fast")
	if wait := r.pauseAfterNotice(t, r.AwaitHealthy(t).Leader); wait > 1500*time.Millisecond {
		t.Errorf("a client waited %s, and the limit is 1.5 s", wait)
	}
}

func TestHostPauseVariants(t *testing.T) {
	r := newAzureCluster(t, "steady")
	r.Scenario(t, "pooler", func(t *testing.T) {
		r.MustRun(t, "n1", "config", "set", "--yes", "pooler=transaction")
		r.pauseAfterNotice(t, r.AwaitHealthy(t).Leader)
		r.MustRun(t, "n1", "config", "set", "--yes", "pooler=off")
	})
	r.Scenario(t, "witness", func(t *testing.T) { r.pauseAfterNotice(t, "witness") })
	r.Scenario(t, "started_at_once_and_other_node_fails", func(t *testing.T) {
		host := r.AwaitHealthy(t).Leader
		other := clustertest.OtherDataNode(host)
		r.metadata[host].announce(host, "Platform", 0)
		r.awaitEvent(t, host, other+" is the primary")
		r.AwaitHealthy(t)
		resume := r.freeze(t, other)
		r.AwaitProbe(t, host, "/lb", http.StatusOK)
		r.awaitEvent(t, host, "no other data node")
		resume()
		r.endEvents(t)
	})
}
