//go:build integration || full

package pgbouncer

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/must"
)

func queryText(t *testing.T, c *pgx.Conn, sql string) (value string) {
	t.Helper()
	must.Succeed(t, c.QueryRow(t.Context(), sql).Scan(&value))
	return value
}

func execSQL(t *testing.T, c *pgx.Conn, statements ...string) {
	t.Helper()
	for _, sql := range statements {
		must.Succeed(t, c.PgConn().Exec(t.Context(), sql).Close())
	}
}

func TestResetOff(t *testing.T) {
	f := newFixture(t, Transaction)
	version, err := f.console.Version(t.Context())
	must.Succeed(t, err)
	first, second := f.dialApp(t), f.dialApp(t)
	f.conf.PoolSize, f.conf.Version, f.conf.NoReset = 1, version, true
	f.reload(t, "server_idle_timeout = 0\n") // all clients must get the same session
	execSQL(t, first, "SET lock_timeout = '1h'")
	if got := queryText(t, second, "SHOW lock_timeout"); got != "1h" {
		t.Errorf("lock_timeout was reset to %s", got)
	}
	if TracksPreparedStatements(version) {
		checkPreparedStatements(t, version, first, second)
		if got := queryText(t, first, "SELECT max(generic_plans)::text FROM pg_prepared_statements"); got != "3" {
			t.Errorf("a statement that ran 3 times has used its plan %s times", got)
		}
	}

	f.conf.Mode = Session
	f.reload(t, "server_idle_timeout = 0\ndefault_pool_size = 1\n")
	execSQL(t, first, "SET lock_timeout = '2h'")
	must.Succeed(t, first.Close(t.Context()))
	if got := queryText(t, second, "SHOW lock_timeout"); got != "0" {
		t.Errorf("in the mode session, the next client inherits the lock_timeout %s", got)
	}
}

func TestFailedResetEndsSession(t *testing.T) {
	f := newFixture(t, Transaction)
	f.conf.PoolSize = 1
	f.reload(t, "server_idle_timeout = 0\n")
	first, second := f.dialApp(t), f.dialApp(t)
	execSQL(t, first, "SELECT")
	if got := queryText(t, second, "SHOW exit_on_error"); got != "off" {
		t.Errorf("the reset leaves exit_on_error %s", got)
	}
	execSQL(t, f.superuser(t), "REVOKE ALL ON FUNCTION pg_advisory_unlock_all FROM PUBLIC")
	execSQL(t, first, "SET lock_timeout = '1h'")
	if got := queryText(t, second, "SHOW lock_timeout"); got != "0" {
		t.Errorf("the next client inherits the lock_timeout %s", got)
	}
}
