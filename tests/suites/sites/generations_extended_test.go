//go:build full && extended

package sites

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

func powerOff(t *testing.T, c *clustertest.Cluster, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		clustertest.Must(t, c.PowerOff(host))
	}
}

func powerOn(t *testing.T, c *clustertest.Cluster, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), host))
	}
}

// TestFirstSiteKnowsNoRunningNode boots the first site when the second consists of nodes that joined after the forced move.
func TestFirstSiteKnowsNoRunningNode(t *testing.T) {
	c := newPlainCluster(t)
	c.MustRun(t, "n1", "config", "set", "--yes", "clients="+lab.ClientAddr().String()+"/32") // sites seldom share a network
	c.AwaitHealthy(t)
	powerOff(t, c, firstSite...)
	moveTo(t, c, "r1", "--allow-data-loss")
	c.JoinSite(t, "r1", "r2", "west", 20*time.Millisecond)
	c.JoinSite(t, "r1", "rw", "west", 20*time.Millisecond, "--witness")
	c.AwaitStatus(t, "r1", "automatic failover in the new site", func(s api.Status) bool { return s.Survives })
	c.MustRun(t, "r1", "switchover", "--yes", "r2")
	powerOff(t, c, "r1")

	ca, err := c.CA("r2")
	clustertest.Must(t, err)
	w := testbed.NewWriter(t.Context(), c.Lab, ca, c.NextID(), c.Addr("n1"), c.Addr("n2"))
	t.Cleanup(func() { w.Stop() })
	powerOn(t, c, firstSite...)
	c.AwaitGeneration(t, firstSite...)
	powerOn(t, c, "r1") // etcd admits no member while one of three voters is down
	c.AwaitCommit(t, w)
	awaitSettled(t, c, "r2")
	if lost := lostRows(t, c, "r2", w.Stop()); len(lost) > 0 {
		safety.SplitBrain.Errorf(t, "the first site acknowledged %d commits after its boot", len(lost))
	}
}

// TestRemoteReplicaHasNewestData rolls both data disks of the first site back, and follows the advice.
func TestRemoteReplicaHasNewestData(t *testing.T) {
	c := newPlainCluster(t)
	c.AwaitHealthy(t)
	c.SnapshotData(t, "n1", "n2")
	w := startWriter(t, c, "n1", "n2")
	c.AwaitCommit(t, w)
	writes, stopped := w.Stop(), time.Now()
	c.AwaitStatus(t, "r1", "r1 to have the commits", func(s api.Status) bool {
		return s.Members[2].Name == "r1" && s.Members[2].RecoveryPoint.After(stopped.Add(time.Second))
	})
	powerOff(t, c, firstSite...)
	c.RollBackData(t, "n1", "n2")
	powerOn(t, c, firstSite...)

	const advice = "run systemctl stop pgha on n1 and n2, then on r1: pgha site move"
	for _, host := range []string{"n1", "r1"} {
		c.AwaitStatus(t, host, "the advice to move", func(s api.Status) bool {
			todo := strings.Join(s.ToDo, "\n")
			return strings.Contains(todo, advice) && !strings.Contains(todo, "pgha failover")
		})
	}
	c.MustFail(t, "n2", []string{"failover", "--yes"}, advice)
	c.MustFail(t, "r1", []string{"site", "move", "--yes"}, "lacks commits that this node has")
	powerOff(t, c, "n1", "n2")
	c.AwaitNoQuorum(t, "witness")
	moveTo(t, c, "r1", "--allow-data-loss")
	if lost := lostRows(t, c, "r1", writes); len(lost) > 0 {
		safety.LostCommits.Errorf(t, "%d commits are lost", len(lost))
	}
	powerOn(t, c, "n1", "n2")
	awaitSettled(t, c, "r1")
}
