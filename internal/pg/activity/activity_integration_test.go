//go:build integration || full

package activity

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/wait"
)

func connect(t *testing.T, s *pgserver.Server, database string) *pgx.Conn {
	t.Helper()
	conn, err := s.Connect(t.Context(), database)
	must.Succeed(t, err)
	t.Cleanup(func() { _ = conn.PgConn().Conn().Close() })
	return conn
}

func TestSessions(t *testing.T) {
	s := pgserver.Start(t, "max_prepared_transactions=2", "deadlock_timeout=1h")
	s.SQL(t, "postgres", "CREATE TABLE a AS SELECT generate_series(1, 10000)", "CREATE TABLE b ()",
		"CREATE DATABASE latin ENCODING LATIN1 TEMPLATE template0",
		"BEGIN", "LOCK b IN ROW EXCLUSIVE MODE", "PREPARE TRANSACTION 'writer'", "BEGIN", "TABLE b", "PREPARE TRANSACTION 'reader'")
	admin := connect(t, s, "postgres")
	start := func(conn *pgx.Conn, sql string) {
		conn.PgConn().Exec(t.Context(), "SET application_name = app; RESET search_path; "+sql) // does not wait for the result
	}
	await := func(desc string, match func(Session) bool) (found Session) {
		wait.Until(t, desc, func() bool {
			all, err := Sessions(t.Context(), admin)
			must.Succeed(t, err)
			i := slices.IndexFunc(all, match)
			found = all[max(i, 0)]
			return i >= 0
		})
		return found
	}
	await("the internal session", func(s Session) bool { return s.PID == int(admin.PgConn().PID()) && s.Internal })
	start(connect(t, s, "latin"), "SELECT 'caf\xe9'")
	await("a query in another encoding", func(s Session) bool { return strings.Contains(s.Query, "caf\ufffd") && !s.Internal })

	start(connect(t, s, "postgres"), "LOCK b IN SHARE MODE")
	await("a prepared blocker", func(s Session) bool { return s.Prepared == "writer" && s.Blocks == 1 && s.BlocksSeconds > 0 })
	waiter := await("its waiter", func(s Session) bool { return s.Depth == 1 && slices.Equal(s.BlockedByPrepared, []string{"writer"}) })
	former := waiter
	former.Started = former.Started.Add(-time.Microsecond)
	if Signal(t.Context(), admin, former, true) == nil {
		t.Error("a reused PID was signalled")
	}
	must.Succeed(t, Signal(t.Context(), admin, waiter, false))
	await("the cancelled session", func(s Session) bool { return s.PID == waiter.PID && s.State == "idle" })

	start(connect(t, s, "postgres"), `SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0;
		SELECT count(*) FROM a WHERE pg_sleep(generate_series)::text = ''`)
	await("a leader with its workers", func(s Session) bool { return s.Workers == 2 })

	first, second := connect(t, s, "postgres"), connect(t, s, "postgres")
	must.Succeed(t, first.PgConn().Exec(t.Context(), "SELECT pg_advisory_lock(1)").Close())
	must.Succeed(t, second.PgConn().Exec(t.Context(), "SELECT pg_advisory_lock(2)").Close())
	start(first, "SELECT pg_advisory_lock(2)")
	start(second, "SELECT pg_advisory_lock(1)")
	victim := await("a deadlock", func(s Session) bool { return s.Deadlock })
	must.Succeed(t, Signal(t.Context(), admin, victim, true))
	await("the end of the deadlock", func(s Session) bool { return s.PID == victim.BlockedBy[0] && s.State == "idle" })

	if _, err := Queries(t.Context(), admin, "total", false); err == nil || !strings.Contains(err.Error(), "pgha config set") {
		t.Errorf("without the library: %v", err)
	}
}

func TestTakeSample(t *testing.T) {
	s := pgserver.Start(t, "autovacuum=off")
	admin, holder := connect(t, s, "postgres"), connect(t, s, "postgres")
	waiter, bystander := connect(t, s, "postgres"), connect(t, s, "postgres")
	for _, conn := range []*pgx.Conn{holder, waiter, bystander} {
		must.Succeed(t, conn.PgConn().Exec(t.Context(), "SET application_name = app").Close())
	}
	must.Succeed(t, holder.PgConn().Exec(t.Context(), "SELECT\npg_advisory_lock(1)").Close())
	got, err := TakeSample(t.Context(), admin, strings.Clone)
	if err != nil || got.Connections != 0 || len(got.Sessions) != 0 {
		t.Fatalf("an idle server gave %+v, %v", got, err)
	}
	waiter.PgConn().Exec(t.Context(), "SELECT pg_advisory_lock(1)") // does not wait for the result
	wait.Until(t, "the wait", func() bool {
		got, err = TakeSample(t.Context(), admin, func(sql string) string { return strings.Split(sql, "\n")[0] })
		must.Succeed(t, err)
		return got.Waiting == 1
	})
	if len(got.Sessions) != 2 || got.Sessions[0].Query != "SELECT" || got.Sessions[0].Blocks != 1 || got.Connections < 4 {
		t.Errorf("want the idle blocker and its waiter, got %+v", got)
	}
}

func TestQueries(t *testing.T) {
	s := pgserver.Start(t, "shared_preload_libraries=pg_stat_statements", "pg_stat_statements.track_utility=off")
	s.SQL(t, "postgres", "SELECT md5('a')", "SELECT md5('b')", "SELECT now()", "SELECT pg_catalog.pg_is_in_recovery()")
	admin := connect(t, s, "postgres")
	check := func() {
		got, err := Queries(t.Context(), admin, "calls", false)
		if err != nil || len(got) != 2 || got[0].Query != "SELECT md5($1)" || got[0].Calls != 2 {
			t.Fatalf("got %+v, %v", got, err)
		}
	}
	check()
	s.SQL(t, "postgres", `CREATE SCHEMA "My own"`, `CREATE EXTENSION pg_stat_statements SCHEMA "My own"`) // fails if one was left
	check()
}
