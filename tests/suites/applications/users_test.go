//go:build full

package applications

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// newLogin creates a user, and returns a function that opens a session for it in the database ledger.
func newLogin(t *testing.T, c *clustertest.Cluster, args ...string) (connect func() *pgx.Conn) {
	t.Helper()
	var login struct{ User, Password string }
	clustertest.Decode(t, c.MustRun(t, "n2", append([]string{"user", "create", "--json"}, args...)...), &login)
	cfg := c.Session(t, "n1", 5432).Config()
	cfg.User = login.User
	cfg.Password = login.Password
	cfg.Database = "ledger"
	cfg.DefaultQueryExecMode = pgx.QueryExecModeSimpleProtocol
	return func() (conn *pgx.Conn) {
		// The pooler learns of a new database within a second.
		clustertest.Must(t, testbed.Until(clustertest.Within(t, clustertest.Timeout), "a session of "+login.User, func() (err error) {
			conn, err = pgx.ConnectConfig(t.Context(), cfg)
			return err
		}))
		t.Cleanup(func() { _ = conn.Close(context.Background()) })
		return conn
	}
}

func queryLedger(t *testing.T, c *clustertest.Cluster, sql string) string {
	t.Helper()
	return strings.TrimSpace(c.MustRun(t, "n1", "psql", "-XAt", "-d", "ledger", "-c", sql))
}

func mustExec(t *testing.T, conn *pgx.Conn, statements ...string) {
	t.Helper()
	for _, sql := range statements {
		if _, err := conn.Exec(clustertest.Within(t, clustertest.Timeout), sql); err != nil {
			t.Fatalf("%s as %s: %v", sql, conn.Config().User, err)
		}
	}
}

// keepInserting writes until stop is called, and fails the test at the first error.
func keepInserting(t *testing.T, conn *pgx.Conn) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() {
		var err error
		for err == nil && ctx.Err() == nil {
			_, err = conn.Exec(t.Context(), "INSERT INTO entries SELECT FROM pg_sleep(0.05)")
		}
		result <- err
	}()
	return func() {
		cancel()
		clustertest.Must(t, <-result)
	}
}

// testLifeOfDatabase rotates the owner's password under writes with each kind of pooling. It then drops the database and brings it back.
func testLifeOfDatabase(t *testing.T, c *clustertest.Cluster) {
	defer c.EnableBackups(t)()
	defer c.MustRun(t, "n1", "config", "unset", "--yes", "pooler", "pool_size")
	connect := newLogin(t, c, "ledger")
	c.MustRun(t, "n1", "db", "create", "--owner", "ledger", "ledger")
	conn := connect()
	mustExec(t, conn, "CREATE TABLE entries (id serial)")
	for _, mode := range []string{"off", "session", "transaction"} {
		stop := keepInserting(t, conn)
		c.MustRun(t, "n1", "config", "set", "--yes", "pooler="+mode)
		former := conn.Config().User
		connect = newLogin(t, c, "--acts-as", "ledger", "ledger_"+mode)
		conn = connect()
		mustExec(t, conn, "ALTER TABLE entries ADD "+mode+"_n int", "RESET ROLE", "CREATE INDEX ON entries (id)", "DISCARD ALL",
			"CREATE TABLE "+mode+"_table ()", "TRUNCATE "+mode+"_table")
		stop()
		stop = keepInserting(t, conn)
		c.MustRun(t, "n1", "user", "drop", "--yes", former) // refused if a login owns an object
		stop()
	}
	const others = "SELECT count(*) FROM pg_tables WHERE schemaname = 'public' AND tableowner <> 'ledger'"
	if got := queryLedger(t, c, others); got != "0" {
		t.Errorf("%s tables do not belong to the owner", got)
	}
	checkPoolSize(t, c, conn, connect)
	checkDropAndUndo(t, c, conn)
}

// checkPoolSize fills a pool of another size than the default, while an older client keeps writing.
func checkPoolSize(t *testing.T, c *clustertest.Cluster, conn *pgx.Conn, connect func() *pgx.Conn) {
	t.Helper()
	stop := keepInserting(t, conn)
	c.MustFail(t, "n1", []string{"config", "set", "pool_size=1000"}, "max_connections")
	c.MustRun(t, "n1", "config", "set", "pool_size=15")
	c.MustFail(t, "n1", []string{"config", "set", "postgresql.max_connections=40"}, "lower pool_size")
	for range 14 {
		mustExec(t, connect(), "BEGIN")
	}
	stop()
	ini, err := os.ReadFile(c.Host("n1").Path("/var/lib/pgha/pooler/pgbouncer.ini"))
	if err != nil || !strings.Contains(string(ini), "default_pool_size = 15\n") {
		t.Errorf("PgBouncer's configuration lacks the pool size: %v", err)
	}
}

func checkDropAndUndo(t *testing.T, c *clustertest.Cluster, conn *pgx.Conn) {
	t.Helper()
	mustExec(t, conn, "INSERT INTO entries DEFAULT VALUES")
	const state = "SELECT count(*), max(datconnlimit) FROM entries, pg_database WHERE datname = 'ledger'"
	queryLedger(t, c, "ALTER DATABASE ledger CONNECTION LIMIT 50")
	want := queryLedger(t, c, state)
	c.MustFail(t, "n1", []string{"db", "drop", "ledger"}, "--yes")
	var drop api.DatabaseDrop
	clustertest.Decode(t, c.MustRun(t, "n1", "db", "drop", "--yes", "--json", "ledger"), &drop)
	c.MustFail(t, "n1", []string{"db", "url", "ledger"}, "does not exist")
	pair := nodePair{Cluster: c}
	replica := clustertest.OtherDataNode(c.AwaitHealthy(t).Leader)
	pair.runScript(t, replica, strings.ReplaceAll(strings.Join(drop.Undo, "\n"), "pgha ", bin+" "))
	if got := queryLedger(t, c, state); got != want {
		t.Errorf("the restored database has the rows and the connection limit %s, want %s", got, want)
	}
	c.MustRun(t, "n1", "db", "drop", "--yes", "ledger")
}
