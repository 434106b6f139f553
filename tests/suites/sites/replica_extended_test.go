//go:build full && extended

package sites

import (
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

func TestRemoteReplicaNearby(t *testing.T)  { testRemoteReplica(t, 80*time.Millisecond) }
func TestRemoteReplicaAtLimit(t *testing.T) { testRemoteReplica(t, cluster.MaxSiteRoundTrip) }

func TestSlowLink(t *testing.T) {
	c := newClusterWithReplica(t, cluster.MaxSiteRoundTrip)
	c.Step(t, "failover while the link is cut", func(t *testing.T, w *testbed.Writer) {
		primary := c.AwaitHealthy(t).Leader
		cutLink(t, c)
		clustertest.Must(t, c.PowerOff(primary))
		c.AwaitCommit(t, w)
		awaitRoute(t, c, "r1", 5433, "r1")
		healLink(t, c)
		clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), primary))
		writeThrough(t, c, "r1")
	})
	c.Step(t, "agreement without a quorum", func(t *testing.T, w *testbed.Writer) {
		const etcdPeerPort = 2380
		primary := c.AwaitHealthy(t).Leader
		clustertest.Must(t, c.Lab.CutPort(etcdPeerPort))
		c.AwaitCondition(t, primary, api.CodePatroniHeld)
		writeThrough(t, c, "r1")
		c.AwaitCommit(t, w)
		clustertest.Must(t, c.Lab.HealPort(etcdPeerPort))
	})
	c.Scenario(t, "logical slot", func(t *testing.T) {
		c.Fixture.CommitPrepared(t)
		c.Query(t, "n1", "SELECT pg_create_logical_replication_slot('distant', 'pgoutput')")
		awaitTrue(t, c, "r1", 5433, "SELECT pg_is_in_recovery() FROM pg_replication_slots WHERE slot_name = 'distant'")
	})
	c.Step(t, "pooler", func(t *testing.T, _ *testbed.Writer) {
		c.MustRun(t, "n1", "config", "set", "pooler=transaction")
		writeThrough(t, c, "r1")
		c.MustRun(t, "r1", "switchover")
		writeThrough(t, c, "r1")
	})
}
