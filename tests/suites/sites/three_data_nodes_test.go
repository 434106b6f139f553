//go:build full && extended

package sites

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// TestThreeDataNodes has all of them in the active site.
func TestThreeDataNodes(t *testing.T) {
	c := newCluster(t)
	c.Setup(t, func(t *testing.T) {
		clustertest.Must(t, c.AddHosts(clustertest.Within(t, clustertest.Timeout), "n3"))
		c.MustJoin(t, "n3", c.JoinToken(t, "n1", "token", "create", "--json"))
	})
	c.Step(t, "switchover_to_asynchronous_replica", func(t *testing.T, _ *testbed.Writer) {
		target := replicaIn(c.AwaitHealthy(t), false)
		c.MustRun(t, "n1", "switchover", "--yes", target)
		if got := c.AwaitHealthy(t).Leader; got != target {
			t.Errorf("the primary is %s, want %s", got, target)
		}
	})
	c.Step(t, "switchover_right_after_another", func(t *testing.T, _ *testbed.Writer) {
		before := c.AwaitHealthy(t)
		c.MustRun(t, "n1", "switchover", "--yes", replicaIn(before, false)) // leaves no replica in sync for a moment
		c.MustRun(t, "n1", "switchover", "--yes", before.Leader)
		if got := c.AwaitHealthy(t).Leader; got != before.Leader {
			t.Errorf("the primary is %s, want %s", got, before.Leader)
		}
	})
	c.Step(t, "primary_lost", func(t *testing.T, w *testbed.Writer) {
		lost := c.AwaitHealthy(t).Leader
		clustertest.Must(t, c.PowerOff(lost))
		c.AwaitStatus(t, "witness", "a new primary with a synchronous replica", func(s api.Status) bool {
			return s.Leader != "" && s.Leader != lost && replicaIn(s, true) != ""
		})
		c.AwaitCommit(t, w)
		clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), lost))
	})
	c.Step(t, "source_of_rewind_lost", func(t *testing.T, _ *testbed.Writer) { loseSourceOfRewind(t, c) })
	c.Scenario(t, "strict_without_synchronous_replica", func(t *testing.T) { loseStrictPrimary(t, c) })
	c.Step(t, "maintenance_and_rolling_restart", func(t *testing.T, _ *testbed.Writer) {
		sync := replicaIn(c.AwaitHealthy(t), true)
		c.MustRun(t, "n1", "maintenance", "enter", "--yes", sync)
		c.MustRun(t, "n1", "maintenance", "leave", "--yes", sync)
		c.AwaitHealthy(t)
		c.MustRun(t, "n1", "restart", "--rolling", "--yes")
	})
}

// replicaIn returns a synchronous or an asynchronous replica, or "".
func replicaIn(s api.Status, sync bool) string {
	if i := slices.IndexFunc(s.Members, func(m api.MemberStatus) bool { return m.Postgres == api.Replica && m.Sync == sync }); i >= 0 {
		return s.Members[i].Name
	}
	return ""
}

// loseStrictPrimary cuts the primary off from both replicas, and then its power. Either replica may have confirmed the last commit.
func loseStrictPrimary(t *testing.T, c *clustertest.Cluster) {
	primary := c.AwaitHealthy(t).Leader
	replicas := slices.DeleteFunc([]string{"n1", "n2", "n3"}, func(host string) bool { return host == primary })
	c.MustRun(t, primary, "config", "set", "--yes", "strict=on")
	w := startWriter(t, c, primary)
	c.AwaitCommit(t, w)
	for _, replica := range replicas {
		onHost(t, c, replica, "nft 'table inet wal { chain out { type filter hook output priority 0; oif != lo tcp dport 5442 drop; }; }'")
	}
	// Patroni now picks the other replica, whose connection has not timed out yet. Only pgha makes it give that one up.
	c.Query(t, primary, "SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE sync_state = 'sync'")
	clustertest.Must(t, testbed.Until(clustertest.Within(t, clustertest.Timeout), "Patroni to give up both replicas", func() error {
		if names := c.Query(t, primary, "SHOW synchronous_standby_names"); names != patroni.AbsentStandby {
			return fmt.Errorf("commits wait for %q", names)
		}
		return nil
	}))
	c.AwaitCondition(t, primary, api.CodeStrictWritesWait)
	powerOff(t, c, primary)
	writes := w.Stop()
	for _, replica := range replicas {
		onHost(t, c, replica, "nft delete table inet wal")
	}
	c.AwaitStatus(t, replicas[0], "the name of the node with all commits", func(s api.Status) bool {
		return !s.Promise.AtRisk && strings.Contains(strings.Join(s.ToDo, "\n"), "has every acknowledged commit")
	})
	c.MustRun(t, replicas[0], "failover", "--yes")
	s := c.AwaitStatus(t, replicas[0], "the record of the failover", func(s api.Status) bool { return s.FailoverSummary() != "" })
	if !strings.Contains(s.FailoverSummary(), "No acknowledged commit was lost") {
		t.Errorf("status says: %s", s.FailoverSummary())
	}
	if lost := lostRows(t, c, s.Leader, writes); len(lost) > 0 {
		safety.LostCommits.Errorf(t, "%d commits are lost", len(lost))
	}
	powerOn(t, c, primary)
	c.AwaitHealthy(t)
	c.MustRun(t, "n1", "config", "unset", "--yes", "strict")
}
