//go:build full && extended

package bootstrap

import (
	"slices"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

func TestClocksFarOff(t *testing.T) {
	c := newClockCluster(t)
	c.Step(t, "primary two years ahead", func(t *testing.T, w *testbed.Writer) {
		primary := c.AwaitHealthy(t).Leader
		replica := clustertest.OtherDataNode(primary)
		c.keepsCertificates(t, primary, func() {
			c.setClocks(t, 730*oneDay, primary)
			c.awaitAdvice(t, "the clock of "+primary+" is 730 days ahead", false)
			c.AwaitStatus(t, replica, "a failover, or a primary without a successor", hasNoSyncReplica)
			c.AwaitCommit(t, w)
			c.setClocks(t, 0, primary)
			c.AwaitHealthy(t)
		})
	})
	c.Step(t, "primary without a successor two years ahead", func(t *testing.T, w *testbed.Writer) {
		primary := c.AwaitHealthy(t).Leader
		replica := clustertest.OtherDataNode(primary)
		clustertest.Must(t, c.PowerOff(replica))
		c.AwaitStatus(t, primary, "the loss of the replica", hasNoSyncReplica)
		c.setClocks(t, 730*oneDay, primary)
		fresh, err := c.StartConnPerWriteWriter(t.Context(), c.NextID(), primary)
		clustertest.Must(t, err)
		defer fresh.Stop()
		for start := time.Now(); time.Since(start) < 100*time.Second; { // outlasts Patroni's leader key
			c.AwaitCommit(t, fresh)
		}
		c.AwaitCommit(t, w)
		t.Logf("%d of %d new sessions failed", len(testbed.Failed(fresh.Writes())), len(fresh.Writes()))
		c.setClocks(t, 0, primary)
		clustertest.Must(t, c.PowerOn(timeoutCtx(t, stepTimeout), replica))
	})
	c.Step(t, "replica starts before the CA's date", func(t *testing.T, w *testbed.Writer) {
		c.restartReplicaAt(t, w, -4000*oneDay, "4000 days behind")
	})
	c.Step(t, "two nodes disagree", func(t *testing.T, w *testbed.Writer) {
		clustertest.Must(t, c.PowerOff("witness"))
		c.keepsCertificates(t, "n2", func() {
			c.setClocks(t, 70*oneDay, "n2") // past the date of renewal
			c.AwaitCondition(t, "n1", api.CodeClockDisputed, "n1")
			c.AwaitCondition(t, "n2", api.CodeClockDisputed, "n2")
			c.AwaitCommit(t, w)
			clustertest.Must(t, c.PowerOn(timeoutCtx(t, stepTimeout), "witness"))
			c.awaitAdvice(t, "the clock of n2 is 70 days ahead of the majority", true)
		})
		c.setClocks(t, 0, "n2")
	})
	// The remaining scenarios move all clocks forward for good.
	c.Scenario(t, "all off for 400 days", func(t *testing.T) {
		c.restartAllAt(t, 400*oneDay)
		c.awaitPsql(t, c.AwaitHealthy(t).Leader)
	})
	c.Scenario(t, "witness expired", func(t *testing.T) {
		c.restartAllAt(t, 800*oneDay)
		c.awaitPsql(t, "n1")
		const advice = "pgha member replace witness"
		c.awaitAdvice(t, advice, false)
		c.MustFail(t, "n1", []string{"cert", "renew", "witness"}, "expired", advice)
		c.MustRun(t, "witness", "reset", "--force", "--yes")
		c.MustJoin(t, "witness", c.JoinToken(t, "n1", "member", "replace", "--json", "witness"), "--witness")
		c.AwaitHealthy(t)
	})
}

func hasNoSyncReplica(s api.Status) bool {
	return s.Leader != "" && !slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Sync })
}

func (c clockCluster) restartAllAt(t *testing.T, offset time.Duration) {
	t.Helper()
	clustertest.Must(t, c.PowerOff(clusterHosts...))
	c.setClocks(t, offset, clusterHosts...)
	for _, h := range clusterHosts {
		clustertest.Must(t, c.PowerOn(timeoutCtx(t, stepTimeout), h))
	}
}

// A single node cannot tell a wrong clock from a long shutdown. Its certificates must suit both its own clock and the clients'.
func TestSingleNodeClock(t *testing.T) {
	c := clockCluster{clustertest.NewEmpty(t, bin, lab.OwnClocks)}
	ctx := timeoutCtx(t, 2*stepTimeout)
	clustertest.Must(t, c.AddHosts(ctx, "n1"))
	_, err := c.Init(ctx, "n1", clustertest.TolerantProfile)
	clustertest.Must(t, err)
	clustertest.Must(t, c.CreateApp(ctx, "n1"))
	w, err := c.StartConnPerWriteWriter(t.Context(), c.NextID(), "n1")
	clustertest.Must(t, err)
	defer w.Stop()
	for _, offset := range []time.Duration{730 * oneDay, -730 * oneDay, 0} {
		c.setClocks(t, offset, "n1")
		c.awaitPsql(t, "n1")
		c.AwaitCommit(t, w)
	}
}
