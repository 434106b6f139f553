//go:build full && extended

package sites

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

func TestRemoteReplica(t *testing.T) { testRemoteReplica(t, 300*time.Millisecond) }

// testRemoteReplica loses each member of the active site in turn. The remote replica r1 must never stand in for it.
func testRemoteReplica(t *testing.T, rtt time.Duration, initArgs ...string) {
	c := newClusterWithReplica(t, rtt, initArgs...)
	c.Scenario(t, "clients", func(t *testing.T) {
		replica := clustertest.OtherDataNode(c.AwaitHealthy(t).Leader)
		writeThrough(t, c, "r1")
		awaitRoute(t, c, "r1", 5433, "r1")
		awaitRoute(t, c, "n1", 5433, replica)
		c.Fixture.Check(t, safety.LostCommits, "r1", "--node", "r1")
	})
	for _, role := range []string{"witness", "primary"} {
		c.Step(t, "lose the "+role, func(t *testing.T, w *testbed.Writer) {
			lost := c.AwaitHealthy(t).Leader
			survivor := clustertest.OtherDataNode(lost)
			if role == "witness" {
				lost, survivor = role, lost
			}
			loseHost(t, c, w, lost, survivor)
			clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), lost))
		})
	}
	c.Scenario(t, "lose and replace the replica", func(t *testing.T) {
		primary := c.AwaitHealthy(t).Leader
		lost := clustertest.OtherDataNode(primary)
		w, err := c.StartWriter(t.Context(), c.NextID(), primary)
		clustertest.Must(t, err)
		defer w.Stop()
		loseHost(t, c, w, lost, primary)
		awaitRoute(t, c, primary, 5433, primary)
		clustertest.Must(t, c.AddHosts(clustertest.Within(t, clustertest.Timeout), "spare"))
		c.MustJoin(t, "spare", c.JoinToken(t, primary, "member", "replace", "--json", lost), "--name", lost)
		awaitWithPassiveReplica(t, c, primary, "a healthy cluster", func(s api.Status) bool { return s.Health == api.Healthy })
		writeThrough(t, c, "r1")
	})
}

func newClusterWithReplica(t *testing.T, rtt time.Duration, initArgs ...string) *clustertest.Cluster {
	t.Helper()
	c := newCluster(t, initArgs...)
	c.Setup(t, func(t *testing.T) { c.JoinSite(t, "n1", "r1", "west", rtt) })
	return c
}

// loseHost powers a host off, and checks that clients of both sites still write and that r1 still replicates.
func loseHost(t *testing.T, c *clustertest.Cluster, w *testbed.Writer, lost, survivor string) {
	t.Helper()
	clustertest.Must(t, c.PowerOff(lost))
	c.AwaitCommit(t, w)
	writeThrough(t, c, "r1")
	awaitWithPassiveReplica(t, c, survivor, "the loss of "+lost, func(s api.Status) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == lost && !m.Reachable && !m.Sync })
	})
	if n := c.Query(t, survivor, "SELECT count(*) FROM pg_stat_replication WHERE application_name = 'r1' AND sync_priority > 0"); n != "0" {
		t.Error("commits wait for r1")
	}
}

// awaitWithPassiveReplica is AwaitStatus that fails as soon as r1 confirms commits, votes or is the primary.
func awaitWithPassiveReplica(t *testing.T, c *clustertest.Cluster, host, desc string, ok func(api.Status) bool) {
	t.Helper()
	c.AwaitStatus(t, host, desc, func(s api.Status) bool {
		for _, m := range s.Members {
			if m.Name == "r1" && (m.Sync || m.Etcd == api.EtcdVoter || s.Leader == m.Name) {
				t.Fatalf("r1 has taken a role of the active site: %s", testbed.FormatMembers(s))
			}
		}
		return ok(s)
	})
}

// writeThrough commits a row through a host's read-write port, and waits until its read-only port shows the row.
func writeThrough(t *testing.T, c *clustertest.Cluster, host string) {
	t.Helper()
	id := c.NextID()
	awaitTrue(t, c, host, 5432, fmt.Sprintf("WITH i AS (INSERT INTO t (id) VALUES (%d) ON CONFLICT DO NOTHING) SELECT true", id))
	awaitTrue(t, c, host, 5433, fmt.Sprintf("SELECT pg_is_in_recovery() FROM t WHERE id = %d", id))
}

// awaitRoute waits until a port of host leads to the PostgreSQL of server.
func awaitRoute(t *testing.T, c *clustertest.Cluster, host string, port uint16, server string) {
	t.Helper()
	awaitTrue(t, c, host, port, fmt.Sprintf("SELECT inet_server_addr() = '%s'", c.Addr(server)))
}

// awaitTrue repeats a query in new sessions until it returns true. The client runs on host, so it is in the same site.
func awaitTrue(t *testing.T, c *clustertest.Cluster, host string, port uint16, sql string) {
	t.Helper()
	pool, err := c.CA(host)
	clustertest.Must(t, err)
	cfg, err := testbed.AppConfig(c.Host(host), pool, c.Addr(host), port)
	clustertest.Must(t, err)
	cfg.ConnectTimeout = time.Minute
	ctx := clustertest.Within(t, clustertest.Timeout)
	clustertest.Must(t, testbed.Until(ctx, fmt.Sprintf("%s on %s:%d", sql, host, port), func() error {
		conn, err := pgx.ConnectConfig(ctx, cfg)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close(ctx) }()
		var ok bool
		if err = conn.QueryRow(ctx, sql).Scan(&ok); err == nil && !ok {
			err = errors.New("the result is false")
		}
		return err
	}))
}
