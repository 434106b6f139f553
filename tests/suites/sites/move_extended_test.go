//go:build full && extended

package sites

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

func TestSiteMoveAt300ms(t *testing.T) { testSiteMove(t, 300*time.Millisecond) }

// TestTwoFullSites has two data nodes and a witness in each site.
func TestTwoFullSites(t *testing.T) {
	const rtt = 80 * time.Millisecond
	c := newCluster(t, "--profile=steady")
	c.Setup(t, func(t *testing.T) {
		c.JoinSite(t, "n1", "r1", "west", rtt)
		c.JoinSite(t, "n1", "r2", "west", rtt)
		c.JoinSite(t, "n1", "rw", "west", rtt, "--witness")
	})
	c.Step(t, "failover_in_second_site", func(t *testing.T, w *testbed.Writer) {
		moveTo(t, c, "r2")
		c.AwaitHealthy(t)
		failOver(t, c, "r2", "r1")
		awaitSettled(t, c, "r1")
		moveTo(t, c, "n1")
	})
	c.Scenario(t, "only_the_link_fails", func(t *testing.T) {
		old := c.AwaitHealthy(t).Leader
		next := clustertest.OtherDataNode(old)
		cutLink(t, c)
		failOver(t, c, old, next)
		w := startWriter(t, c, next)
		c.AwaitCommit(t, w)
		announceTimeline(t, c, next, "r2")
		moveTo(t, c, "r1", "--allow-data-loss")
		c.AwaitCommit(t, w) // both sites accept writes now
		const timeline = "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)"
		if a, b := c.Query(t, next, timeline), c.Query(t, "r1", timeline); a >= b {
			t.Errorf("the first site is on timeline %s, and the second on %s", a, b)
		}
		healLink(t, c)
		healed := time.Now()
		awaitSettled(t, c, "r1")
		c.AwaitHealthy(t)
		c.AwaitCommit(t, w)
		writes := w.Stop()
		lost := lostRows(t, c, "r1", writes)
		for _, write := range writes {
			if write.ID == lost[len(lost)-1] {
				t.Logf("the first site acknowledged its last commit %s after the link returned", write.At.Sub(healed))
			}
		}
		requireKeptAside(t, c, next, lost)
		c.Fixture.Check(t, safety.LostCommits, "r1")
	})
}

// announceTimeline gives a replica the history of the primary's timeline, but none of its WAL. A replica gets into that state if it
// reaches the first site for a moment.
func announceTimeline(t *testing.T, c *clustertest.Cluster, primary, replica string) {
	t.Helper()
	timeline := c.Query(t, primary, "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)")
	path := clustertest.DataDir + "/pg_wal/" + timeline + ".history"
	history := onHost(t, c, primary, "cat "+path)
	countSwitches := func() int {
		return strings.Count(c.MustRun(t, replica, "logs", "postgres", "-n", "10000"), "new target timeline")
	}
	before := countSwitches()
	onHost(t, c, replica, fmt.Sprintf("printf %%s '%s' | install -o postgres -m 600 /dev/stdin %s", history, path))
	clustertest.AwaitTrue(t, replica+" to wait for that timeline", func() bool { return countSwitches() > before })
}

func failOver(t *testing.T, c *clustertest.Cluster, from, to string) {
	t.Helper()
	clustertest.Must(t, c.PowerOff(from))
	c.AwaitStatus(t, to, "a failover to "+to, func(s api.Status) bool { return s.Leader == to })
	clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), from))
}

// TestPartOfFirstSiteSurvives loses the quorum of the first site in both possible ways.
func TestPartOfFirstSiteSurvives(t *testing.T) {
	c := newCluster(t)
	c.JoinSite(t, "n1", "r1", "west", 80*time.Millisecond)
	c.AwaitHealthy(t)
	for _, h := range []string{"n2", "n1"} {
		clustertest.Must(t, c.PowerOff(h))
	}
	clustertest.Must(t, c.PowerOff("r1")) // after this boot, its PostgreSQL waits for etcd
	clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), "r1"))
	c.AwaitCondition(t, "r1", api.CodeQuorumLost)
	c.AwaitCondition(t, "witness", api.CodeQuorumLost)
	moveTo(t, c, "r1", "--allow-data-loss")
	c.MustRun(t, "r1", "config", "set", "--yes", "floating=10.123.0.100") // the first site need not answer
	c.MustRun(t, "r1", "config", "set", "--yes", "floating=")
	for _, h := range []string{"n1", "n2"} {
		clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), h))
	}
	awaitSettled(t, c, "r1")
	moveTo(t, c, "n1")
	c.AwaitHealthy(t)

	for _, h := range []string{"witness", "n1"} {
		clustertest.Must(t, c.PowerOff(h))
	}
	c.AwaitCondition(t, "n2", api.CodeQuorumLost)
	c.MustFail(t, "r1", []string{"site", "move", "--yes", "--allow-data-loss"}, "n2 answers")
	c.MustRun(t, "n2", "recover", "quorum", "--yes")
	awaitSettled(t, c, "n2")
	c.Fixture.Check(t, safety.LostCommits, "r1", "--node", "r1")
}

// TestMissedTimeline loses the first site after a change of primary that reached the etcd of r1, but not its PostgreSQL.
func TestMissedTimeline(t *testing.T) {
	c := newPlainCluster(t)
	c.AwaitHealthy(t)
	onHost(t, c, "r1", "nft 'table inet wal { chain out { type filter hook output priority 0; oif != lo tcp dport 5442 drop; }; }'")
	c.MustRun(t, "n1", "switchover", "--yes")
	w := startWriter(t, c, "n2")
	c.AwaitCommit(t, w)
	c.AwaitStatus(t, "r1", "the new primary", func(s api.Status) bool { return s.Leader == "n2" })
	for _, h := range firstSite {
		clustertest.Must(t, c.PowerOff(h))
	}
	lost := testbed.Acked(w.Stop())
	onHost(t, c, "r1", "nft delete table inet wal")
	moveTo(t, c, "r1", "--allow-data-loss")
	for _, h := range firstSite {
		clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), h))
	}
	awaitSettled(t, c, "r1")
	requireKeptAside(t, c, "n2", lost)
}
