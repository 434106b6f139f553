//go:build integration || full

package maintain

import (
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestUnloggedSequencesWorkAfterPromotion(t *testing.T) {
	t.Parallel()
	primary := newServer(t, "max_prepared_transactions = 1", "bgwriter_lru_maxpages = 0")
	primary.SQL(t, "postgres", "CREATE UNLOGGED SEQUENCE working")
	s := primary.standby(t)
	primary.SQL(t, "postgres", `CREATE SCHEMA "a'""\b"; CREATE UNLOGGED SEQUENCE "a'""\b".down INCREMENT -2 START -7;
		CREATE UNLOGGED TABLE cache (id serial, other int GENERATED ALWAYS AS IDENTITY (START 100));
		CREATE FUNCTION refuse() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RAISE division_by_zero; END';
		CREATE EVENT TRIGGER no_ddl ON ddl_command_start EXECUTE FUNCTION refuse()`)
	primary.SQL(t, "postgres", "BEGIN; INSERT INTO cache DEFAULT VALUES; PREPARE TRANSACTION 'holds locks'")
	primary.SQL(t, "postgres", "CREATE ROLE replayed")
	conn := s.session(t)
	number := func(sql string) (n int) {
		t.Helper()
		must.Succeed(t, conn.QueryRow(t.Context(), sql).Scan(&n))
		return n
	}
	wait.Until(t, "replay", func() bool { return number("SELECT count(*) FROM pg_roles WHERE rolname = 'replayed'") == 1 })
	s.ctl(t, "promote")
	number("SELECT setval('working', 41)")
	// This caches the broken page. It succeeds on a PostgreSQL without the bug.
	_, err := conn.Exec(t.Context(), "SELECT pg_sequence_last_value('cache_id_seq')")
	t.Logf("before the repair: %v", err)

	for round := range 2 {
		_, err := NewSequenceRepair(s.local()).Run(t.Context())
		must.Succeed(t, err)
		for sql, want := range map[string]int{
			"SELECT nextval('working')":                             42 + round,
			`SELECT nextval('"a''""\b".down')`:                      -7 - 2*round,
			"INSERT INTO cache DEFAULT VALUES RETURNING id + other": 101 + 2*round,
			"SELECT count(*) FROM pg_sequences":                     4,
		} {
			if got := number(sql); got != want {
				t.Errorf("round %d: %s returns %d, want %d", round, sql, got, want)
			}
		}
	}
	s.ctl(t, "restart", "-m", "immediate")
	s.SQL(t, "postgres", "INSERT INTO cache DEFAULT VALUES")
}
