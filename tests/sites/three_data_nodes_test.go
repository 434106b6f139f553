//go:build full && extended

package sites

import (
	"slices"
	"testing"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
)

// TestThreeDataNodes has all of them in the active site.
func TestThreeDataNodes(t *testing.T) {
	c := newCluster(t)
	c.Setup(t, func(t *testing.T) {
		clustertest.Must(t, c.AddHosts(clustertest.Within(t, clustertest.Timeout), "n3"))
		c.MustJoin(t, "n3", c.JoinToken(t, "n1", "token", "create", "--json"))
	})
	replica := func(s api.Status, sync bool) string {
		if i := slices.IndexFunc(s.Members, func(m api.MemberStatus) bool { return m.Postgres == api.Replica && m.Sync == sync }); i >= 0 {
			return s.Members[i].Name
		}
		return ""
	}
	c.Step(t, "switchover_to_asynchronous_replica", func(t *testing.T, _ *testbed.Writer) {
		target := replica(c.AwaitHealthy(t), false)
		c.MustRun(t, "n1", "switchover", "--yes", target)
		if got := c.AwaitHealthy(t).Leader; got != target {
			t.Errorf("the primary is %s, want %s", got, target)
		}
	})
	c.Step(t, "primary_lost", func(t *testing.T, w *testbed.Writer) {
		lost := c.AwaitHealthy(t).Leader
		clustertest.Must(t, c.PowerOff(lost))
		c.AwaitStatus(t, "witness", "a new primary with a synchronous replica", func(s api.Status) bool {
			return s.Leader != "" && s.Leader != lost && replica(s, true) != ""
		})
		c.AwaitCommit(t, w)
		clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), lost))
	})
	c.Step(t, "maintenance_and_rolling_restart", func(t *testing.T, _ *testbed.Writer) {
		sync := replica(c.AwaitHealthy(t), true)
		c.MustRun(t, "n1", "maintenance", "enter", "--yes", sync)
		c.MustRun(t, "n1", "maintenance", "leave", "--yes", sync)
		c.AwaitHealthy(t)
		c.MustRun(t, "n1", "restart", "--rolling", "--yes")
	})
}
