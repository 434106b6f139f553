//go:build full

package operations

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/internal/node/programs"
	"pgha/internal/pg/pgbouncer"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
	"pgha/tests/kit/wait"
)

// isPoolerSocket reports whether PgBouncer has a socket that matches a filter of ss.
func isPoolerSocket(t *testing.T, c *clustertest.Cluster, host, filter string) bool {
	t.Helper()
	out, err := c.Host(host).Run(t.Context(), "ss", "-Htnp", filter)
	clustertest.Must(t, err)
	return strings.Contains(out, `"pgbouncer"`)
}

// awaitPooledBypass returns a session once neither step of the pooled path passes HAProxy. With an old PgBouncer, the first step must.
func awaitPooledBypass(t *testing.T, c *clustertest.Cluster, primary string) (conn *pgx.Conn) {
	t.Helper()
	ctx := clustertest.Within(t, clustertest.Timeout)
	relaysCancels := pgbouncer.HasPeering(programs.ExpectedPoolerVersion(ctx))
	wait.Until(t, "the pooled path bypasses HAProxy", func() bool {
		conn = c.Session(t, primary, 5432)
		results, err := conn.PgConn().Exec(ctx, "BEGIN; SELECT inet_client_port()").ReadAll()
		clustertest.Must(t, err)
		toPooler := isPoolerSocket(t, c, primary, "dst "+conn.PgConn().Conn().LocalAddr().String())
		fromPooler := isPoolerSocket(t, c, primary, fmt.Sprintf("sport = :%s", results[1].Rows[0][0]))
		if toPooler == relaysCancels && fromPooler {
			return true
		}
		clustertest.Must(t, conn.Close(ctx)) // in a transaction, so that PgBouncer replaces its own connection too
		return false
	})
	if top := c.MustRun(t, primary, "top", "--json"); !strings.Contains(top, `"`+hostOf(conn.PgConn().Conn())+`"`) {
		t.Errorf("pgha top lacks the address of the pooled client:\n%s", top)
	}
	_, err := conn.Exec(ctx, "COMMIT")
	clustertest.Must(t, err)
	return conn
}

func startPooledWriters(t *testing.T, c *clustertest.Cluster, host string) (writers []*testbed.Writer) {
	t.Helper()
	for range 4 {
		w, err := c.StartSessionWriter(t.Context(), c.NextID(), host)
		clustertest.Must(t, err)
		t.Cleanup(func() { w.Stop() })
		c.AwaitCommit(t, w)
		writers = append(writers, w)
	}
	return writers
}

// requireServer checks that a session is still open and leads to a node's PostgreSQL.
func requireServer(t *testing.T, c *clustertest.Cluster, conn *pgx.Conn, host string) {
	t.Helper()
	var server string
	ctx := clustertest.Within(t, clustertest.Timeout)
	clustertest.Must(t, conn.QueryRow(ctx, "SELECT host(inet_server_addr())", pgx.QueryExecModeSimpleProtocol).Scan(&server))
	if server != c.Addr(host) {
		t.Errorf("the session leads to %s, want %s", server, host)
	}
}

// checkPooledBypassSurvives restarts pgha and switches over. Pooled clients must see no error.
func checkPooledBypassSurvives(t *testing.T, c *clustertest.Cluster) {
	old := c.AwaitHealthy(t).Leader
	next := clustertest.OtherDataNode(old)
	c.MustRun(t, old, "config", "set", "--yes", "pooler=transaction")
	idle := awaitPooledBypass(t, c, old)
	writers := startPooledWriters(t, c, old)
	c.MustRun(t, old, "upgrade", "--restart")
	c.AwaitHealthy(t)
	c.MustRun(t, old, "switchover")
	requireServer(t, c, idle, next)
	for _, w := range writers {
		c.AwaitCommit(t, w)
		c.RequireNoClientErrors(t, w)
		c.Writes = append(c.Writes, w.Stop()...)
	}
	awaitPooledBypass(t, c, next)
	c.AwaitHealthy(t)
	c.RequireNoLostCommits(t)
	c.MustRun(t, next, "config", "set", "--yes", "pooler=off")
}
