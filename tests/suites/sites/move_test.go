//go:build full

package sites

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// changesFile is the output of the logical reader, on its host.
const changesFile = "/var/log/pgha/changes"

func TestSiteMove(t *testing.T) { testSiteMove(t, 80*time.Millisecond) }

func testSiteMove(t *testing.T, rtt time.Duration) {
	c := clustertest.NewEmpty(t, bin)
	c.Setup(t, func(t *testing.T) {
		c.Settings = append(clustertest.FixtureSettings(), "postgresql.wal_level=logical")
		c.Create(t)
		c.Query(t, "n1", "ALTER ROLE app REPLICATION")
		c.Query(t, "n1", "SELECT pg_create_logical_replication_slot('changes', 'test_decoding')")
		c.Fixture = clustertest.LoadFixture(t, c.Bed, bin)
		c.Fixture.CommitPrepared(t)
		c.JoinSite(t, "n1", "r1", "west", rtt)
		clustertest.Must(t, c.AddHosts(clustertest.Within(t, clustertest.Timeout), "reader"))
		onHost(t, c, "reader", fmt.Sprintf(`setsid pg_recvlogical -d "host=%s,%s dbname=app user=app password=%s connect_timeout=10 `+
			`tcp_user_timeout=10000" --slot changes --start -s 1 -F 1 -f %s </dev/null >/dev/null 2>&1 &`,
			c.Addr("n1"), c.Addr("r1"), testbed.AppPassword, changesFile))
		awaitSlotCopies(t, c)
	})
	c.Scenario(t, "refusals", func(t *testing.T) {
		move := []string{"site", "move", "--yes"}
		c.MustFail(t, "n2", move, "site main is active already")
		c.MustFail(t, "witness", move, "witness")
		c.MustFail(t, "n1", []string{"token", "create", "--site", "West Europe"}, "site name")
		c.MustRun(t, "n1", "pause", "--yes")
		c.MustFail(t, "r1", move, "pgha resume")
		c.MustRun(t, "n1", "resume", "--yes")
	})
	c.Scenario(t, "there_and_back", func(t *testing.T) { thereAndBack(t, c) })
	c.Scenario(t, "first_site_lost", func(t *testing.T) { loseFirstSite(t, c) })
}

// awaitSlotCopies advances the logical slot until it starts in WAL that newly copied nodes have.
func awaitSlotCopies(t *testing.T, c *clustertest.Cluster) {
	t.Helper()
	advanced := "SELECT restart_lsn >= '" + c.Query(t, "n1", "SELECT pg_current_wal_lsn()") + "' FROM pg_replication_slots WHERE plugin <> ''"
	for _, host := range []string{"n1", "n2", "r1"} {
		c.AwaitStatus(t, host, "a usable copy of the logical slot", func(api.Status) bool {
			c.Query(t, "n1", "SELECT pg_current_xact_id(); CHECKPOINT")
			out, err := c.Pgha(clustertest.Within(t, clustertest.Timeout), host, "psql", "--node", host, "-XAtc", advanced)
			return err == nil && strings.TrimSpace(out) == "t" // a copy restarts the replica
		})
	}
}

// moveTo runs pgha site move on a host.
func moveTo(t *testing.T, c *clustertest.Cluster, host string, flags ...string) api.SiteMoveResult {
	t.Helper()
	var out struct{ Result api.SiteMoveResult }
	start := time.Now()
	clustertest.Decode(t, c.MustRun(t, host, append([]string{"site", "move", "--yes", "--json"}, flags...)...), &out)
	t.Logf("the move to %s took %s: %+v", host, time.Since(start).Round(time.Millisecond), out.Result)
	return out.Result
}

// awaitSettled waits until primary serves, all other data nodes stream from it, and no member of another site votes.
func awaitSettled(t *testing.T, c *clustertest.Cluster, primary string) {
	t.Helper()
	c.AwaitStatus(t, primary, "all members to follow "+primary, func(s api.Status) bool {
		timeline := 0
		for _, m := range s.Members {
			timeline = max(timeline, m.Timeline)
		}
		return s.Leader == primary && !slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool {
			return !m.Reachable || m.EtcdAway != "" || m.Site != s.ActiveSite && m.Etcd != api.EtcdLearner ||
				m.Role == "data" && m.Name != primary && (m.Postgres != api.Replica || m.NotStreaming || m.Timeline != timeline)
		})
	})
}

func onHost(t *testing.T, c *clustertest.Cluster, host, script string) string {
	t.Helper()
	out, err := c.Host(host).Run(clustertest.Within(t, clustertest.Timeout), "sh", "-ec", script)
	clustertest.Must(t, err)
	return out
}

func thereAndBack(t *testing.T, c *clustertest.Cluster) {
	// A new copy and a rewind would both replace this file with the primary's.
	const mark = "cd /var/lib/pgha/postgres/*/data; "
	for _, h := range []string{"n1", "n2", "r1"} {
		onHost(t, c, h, mark+"echo "+h+" >mark; chown postgres: mark")
	}
	first := len(c.Writes)
	c.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) {
		w, err := c.StartSessionWriter(t.Context(), c.NextID(), "n2") // patient enough for a login across the link
		clustertest.Must(t, err)
		defer func() { c.Writes = append(c.Writes, w.Stop()...) }()
		c.AwaitCommit(t, w)
		for _, host := range []string{"r1", "n1"} {
			before := len(w.Writes()) - 1
			if r := moveTo(t, c, host); r.Forced {
				t.Fatalf("the move to %s was forced", host)
			}
			awaitSettled(t, c, host)
			c.AwaitCommit(t, w)
			c.Fixture.Check(t, safety.LostCommits, host)
			t.Logf("a client of the first site waited for %v", pauses(w.Writes()[before:]))
		}
	})
	err := testbed.Until(clustertest.Within(t, clustertest.Timeout), "the logical reader to receive all commits", func() error {
		got := onHost(t, c, "reader", "cat "+changesFile)
		for _, id := range testbed.Acked(c.Writes[first:]) {
			if !strings.Contains(got, fmt.Sprintf("id[bigint]:%d", id)) {
				return fmt.Errorf("row %d is missing", id)
			}
		}
		return nil
	})
	clustertest.Must(t, err)
	for _, h := range []string{"n1", "n2", "r1"} {
		if got := strings.TrimSpace(onHost(t, c, h, mark+"cat mark")); got != h {
			t.Errorf("%s was copied or rewound from %s", h, got)
		}
	}
}

// pauses returns the intervals of more than a second between acknowledged commits.
func pauses(writes []testbed.Write) (out []time.Duration) {
	acked := slices.DeleteFunc(slices.Clone(writes), func(w testbed.Write) bool { return w.Err != nil })
	for i := 1; i < len(acked); i++ {
		if gap := acked[i].At.Sub(acked[i-1].At); gap > time.Second {
			out = append(out, gap.Round(10*time.Millisecond))
		}
	}
	return out
}

func startWriter(t *testing.T, c *clustertest.Cluster, hosts ...string) *testbed.Writer {
	t.Helper()
	w, err := c.StartWriter(t.Context(), c.NextID(), hosts...)
	clustertest.Must(t, err)
	t.Cleanup(func() { w.Stop() })
	return w
}

func lostRows(t *testing.T, c *clustertest.Cluster, host string, writes []testbed.Write) []int64 {
	t.Helper()
	lost, err := c.LostCommits(clustertest.Within(t, clustertest.Timeout), host, writes)
	clustertest.Must(t, err)
	return lost
}

// loseFirstSite cuts the link shortly before the power, so that the remote replica lacks commits.
func loseFirstSite(t *testing.T, c *clustertest.Cluster) {
	primary := c.AwaitHealthy(t).Leader
	w := startWriter(t, c, "n1", "n2")
	c.AwaitCommit(t, w)
	started := time.Now()
	c.AwaitStatus(t, "r1", "the recovery point to advance", func(s api.Status) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.RecoveryPoint.After(started) })
	})
	cutLink(t, c)
	for range 20 {
		c.AwaitCommit(t, w)
	}
	for _, h := range firstSite {
		clustertest.Must(t, c.PowerOff(h))
	}
	healLink(t, c)
	c.MustFail(t, "r1", []string{"site", "move", "--yes"}, "r1 has every commit acknowledged before", "--allow-data-loss")
	c.MustFail(t, "r1", []string{"member", "list"}, "pgha status")
	r := moveTo(t, c, "r1", "--allow-data-loss")
	if !r.Forced || r.LostAfter.Before(started) {
		t.Fatalf("got %+v, want a forced move with a recovery point after %s", r, started)
	}
	before := w.Writes()
	lost := lostRows(t, c, "r1", before)
	if len(lost) == 0 {
		t.Fatal("r1 has commits from after the link was cut")
	}
	oldest := before[slices.IndexFunc(before, func(w testbed.Write) bool { return w.ID == lost[0] })].At
	t.Logf("%d rows are lost; the oldest was acknowledged %s after the announced time", len(lost), oldest.Sub(r.LostAfter))
	if oldest.Before(r.LostAfter) {
		safety.LostCommits.Errorf(t, "a commit of %s is lost, but pgha promised all before %s", oldest, r.LostAfter)
	}
	c.Fixture.Check(t, safety.LostCommits, "r1")

	// The writer keeps trying the first site while it boots. Only commits that reach r1 may be acknowledged.
	for _, h := range firstSite {
		clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), h))
	}
	awaitSettled(t, c, "r1")
	c.AwaitCommit(t, w)
	if now := lostRows(t, c, "r1", w.Stop()); len(now) != len(lost) {
		safety.SplitBrain.Errorf(t, "the first site acknowledged %d commits after its boot", len(now)-len(lost))
	}
	requireKeptAside(t, c, primary, lost)
	awaitSlotCopies(t, c)
	moveTo(t, c, "n2")
	c.AwaitHealthy(t)
	c.Fixture.Check(t, safety.LostCommits, "n1")
}

// requireKeptAside checks that the data that a host last moved aside has the rows.
func requireKeptAside(t *testing.T, c *clustertest.Cluster, host string, rows []int64) {
	t.Helper()
	out := onHost(t, c, host, `cd "$(ls -d /var/lib/pgha/postgres/*/data.aside-* | tail -1)"; rm -f standby.signal
		echo 'SELECT array_agg(id) FROM t' |
		runuser -u postgres -- /usr/lib/postgresql/$(cat PG_VERSION)/bin/postgres --single -D . -c shared_preload_libraries= app`)
	for _, id := range rows {
		if !strings.Contains(out, fmt.Sprint(id)) {
			safety.LostCommits.Fatalf(t, "%s has not kept the only copy of row %d", host, id)
		}
	}
}
