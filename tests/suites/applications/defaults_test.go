//go:build full

package applications

import (
	"testing"

	"pgha/tests/kit/clustertest"
)

func TestApplicationDefaults(t *testing.T) { onSharedCluster(t, testApplicationDefaults) }

// testApplicationDefaults runs a switchover and a backup under defaults that would break the sessions of Patroni and pgBackRest.
func testApplicationDefaults(t *testing.T, c *clustertest.Cluster) {
	const isolation, idle = "postgresql.default_transaction_isolation", "postgresql.idle_session_timeout"
	c.MustRun(t, "n1", "config", "set", "--yes", isolation+"=serializable")
	for range 2 {
		c.AwaitHealthy(t)
		c.MustRun(t, "n1", "switchover")
	}
	c.AwaitHealthy(t)

	c.MustRun(t, "n1", "config", "set", "--yes", idle+"=1s")
	off := c.EnableBackups(t)
	off()
	// Patroni must apply a value that its own session has already.
	c.MustRun(t, "n1", "config", "set", "--yes", isolation+"=read committed", idle+"=0")
	if got := c.Query(t, "n1", "SHOW default_transaction_isolation"); got != "read committed" {
		t.Errorf("the isolation level is %q, want read committed", got)
	}
	c.MustRun(t, "n1", "config", "unset", "--yes", isolation, idle)
}
