//go:build integration || full

package maintain

import (
	"context"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// analyzeFixture returns a server whose autovacuum is on but analyzes no table.
func analyzeFixture(t *testing.T) server {
	t.Helper()
	return newServer(t, "autovacuum_naptime = 1d", "autovacuum_analyze_threshold = 2000000000")
}

func (s server) promotedCopy(t *testing.T) server {
	t.Helper()
	promoted := s.standby(t)
	promoted.ctl(t, "promote")
	return promoted
}

func (s server) analyze(ctx context.Context) (int, error) {
	return AnalyzeAfterPromotion(ctx, s.local())
}

func TestAnalyzeAfterPromotionCountsDeadRows(t *testing.T) {
	t.Parallel()
	s := analyzeFixture(t)
	s.SQL(t, "postgres", `CREATE TABLE locked AS SELECT generate_series(1, 5000) n; CREATE TABLE small AS SELECT 1;
		CREATE TABLE manual WITH (autovacuum_enabled = off) AS TABLE locked;
		CREATE TABLE "a'""b" AS TABLE locked; DELETE FROM "a'""b" WHERE n <= 700`)
	expect := func(state string, want int, fails bool) {
		t.Helper()
		if got, err := s.analyze(t.Context()); got != want || (err != nil) != fails {
			t.Fatalf("%s: analyzed %d tables, want %d; error: %v", state, got, want, err)
		}
	}
	expect("never promoted", 0, false)
	s = s.promotedCopy(t)
	s.ctl(t, "restart", "-o", "-k "+s.Dir+" -c listen_addresses= -c autovacuum=off")
	expect("autovacuum off", 0, false)
	s.ctl(t, "restart", "-o", "-k "+s.Dir+" -c listen_addresses= -c autovacuum=on")
	conn := s.session(t)
	must.Succeed(t, conn.PgConn().Exec(t.Context(), "BEGIN; LOCK locked").Close())
	expect("one table locked", 1, true)
	must.Succeed(t, conn.PgConn().Exec(t.Context(), "COMMIT").Close())
	expect("resumed", 1, false)
	expect("complete", 0, false)
	var dead int
	must.Succeed(t, conn.QueryRow(t.Context(), "SELECT sum(n_dead_tup) FROM pg_stat_user_tables").Scan(&dead))
	if dead != 700 {
		t.Errorf("%d dead rows are known, want 700", dead)
	}
}

func TestAnalyzeAfterPromotionYields(t *testing.T) {
	t.Parallel()
	s := analyzeFixture(t)
	psql := func(database, sql string) {
		t.Helper()
		s.SQL(t, database, "SET statement_timeout = '1min'", sql)
	}
	s.SQL(t, "postgres", "CREATE DATABASE app")
	// ANALYZE evaluates the expression, and so never ends.
	psql("app", `CREATE TABLE t AS SELECT generate_series(1, 5000) n; CREATE TABLE other (n int);
		CREATE FUNCTION slow(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(3600); RETURN 1; END';
		CREATE STATISTICS slow ON (slow(n)) FROM t`)
	s = s.promotedCopy(t)
	conn := s.session(t)
	for _, c := range []struct{ database, sql string }{
		{"app", "ALTER TABLE t ADD m int"},
		{"app", "CREATE INDEX CONCURRENTLY ON other (n)"},
		{"postgres", "CREATE DATABASE copy TEMPLATE app IS_TEMPLATE true"},
		{"postgres", "DROP DATABASE app"},
	} {
		result := make(chan error, 1)
		go func() {
			_, err := s.analyze(t.Context())
			result <- err
		}()
		wait.Until(t, "ANALYZE to start", func() (running bool) {
			must.Succeed(t, conn.QueryRow(t.Context(), "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'PgSleep'").Scan(&running))
			return running
		})
		psql(c.database, c.sql)
		if <-result == nil {
			t.Errorf("%s: the interrupted analysis reports no error", c.sql)
		}
	}
}
