//go:build full && extended

package operations

import (
	"syscall"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

func TestPooledBypassOnFencedPrimary(t *testing.T) {
	checkPooledBypassExpires(t, clustertest.New(t, bin))
}

// checkPooledBypassExpires suspends the primary's pgha. Its pooler must find the next primary without it.
func checkPooledBypassExpires(t *testing.T, c *clustertest.Cluster) {
	old := c.AwaitHealthy(t).Leader
	next := clustertest.OtherDataNode(old)
	c.MustRun(t, old, "config", "set", "--yes", "pooler=transaction")
	awaitPooledBypass(t, c, old)
	writers := startPooledWriters(t, c, old)
	daemon, _ := c.Daemon(old)
	clustertest.Must(t, c.Host(old).Signal(daemon, syscall.SIGSTOP))
	c.AwaitStatus(t, next, "a failover", func(s api.Status) bool { return s.Leader == next })
	for _, w := range writers {
		c.AwaitCommit(t, w)
	}
	clustertest.Must(t, c.Host(old).Signal(daemon, syscall.SIGCONT))
	c.AwaitHealthy(t)
	for _, w := range writers {
		writes := w.Stop()
		outage, _, _ := testbed.LongestOutage(writes)
		t.Logf("%d errors, longest outage %s", len(testbed.Failed(writes)), outage)
		c.Writes = append(c.Writes, writes...)
	}
	c.RequireNoLostCommits(t)
	c.MustRun(t, next, "config", "set", "--yes", "pooler=off")
}
