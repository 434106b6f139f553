//go:build integration || full

package truncated

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

func expect(t *testing.T, s *pgserver.Server, want ...string) {
	t.Helper()
	conn, err := s.Connect(t.Context(), "postgres")
	must.Succeed(t, err)
	defer conn.Close(t.Context())
	found, err := Find(t.Context(), conn)
	must.Succeed(t, err)
	var got []string
	for _, table := range found {
		got = append(got, table.Name)
	}
	if diff := cmp.Diff(slices.Sorted(slices.Values(want)), got); diff != "" {
		t.Errorf("(-want +got):\n%s\n%v", diff, found)
	}
}

func restart(t *testing.T, s *pgserver.Server, mode string) {
	s.Run(t, "pg_ctl", "restart", "-t", "120", "-m", mode, "-l", filepath.Join(s.Dir, "log"))
}

func restartAsStandby(t *testing.T, s *pgserver.Server, mode string) {
	must.Succeed(t, s.Command(t.Context(), "touch", filepath.Join(s.Dir, "data/standby.signal")).Run())
	restart(t, s, mode)
}

// statements splits a script, in which @ stands for the table.
func statements(table, script string) []string {
	return strings.Split(strings.ReplaceAll(script, "@", table), ";")
}

const (
	filled  = "CREATE TABLE @ (id int); INSERT INTO @ SELECT generate_series(1, 2000);"
	indexed = filled + "ALTER TABLE @ ADD PRIMARY KEY (id);"
	// stale is the state between VACUUM's truncation and its update of the statistics, or after their import.
	stale = ";UPDATE pg_class SET relpages = 500, reltuples = 9000, relallvisible = 500 WHERE oid = '@'::regclass"
)

func TestFindsLostPages(t *testing.T) {
	s := pgserver.Start(t)
	keep := func(pages int64) func(string) error {
		return func(path string) error { return os.Truncate(path, pages*pageSize) }
	}
	var want []string
	for _, c := range []struct {
		name, script string
		damage       func(path string) error
	}{
		{"part by map", filled + "VACUUM @", keep(8)},
		{"emptied", indexed + "VACUUM (FREEZE, ANALYZE) @", keep(0)},
		{"no index", filled + "VACUUM @", keep(0)},
		{"never vacuumed", filled, keep(0)},
		{"one row", "CREATE TABLE @ (id int PRIMARY KEY); INSERT INTO @ VALUES (1)", keep(0)},
		{"part by index", indexed, keep(8)},
		{"no statistics", "CREATE TABLE @ (id int PRIMARY KEY); INSERT INTO @ SELECT generate_series(1, 2000)", keep(4)},
		{"lowest keys", `CREATE TABLE @ AS SELECT -generate_series(1, 2000) "I d"; CREATE INDEX ON @ ("I d" NULLS FIRST); ANALYZE @`,
			keep(8)},
		{"a view", "CREATE MATERIALIZED VIEW @ AS SELECT generate_series(1, 2000); VACUUM @", keep(0)},
		{"TOAST", "CREATE TABLE @ (v text); ALTER TABLE @ ALTER v SET STORAGE EXTERNAL; INSERT INTO @ SELECT repeat('x', 50000)", keep(2)},
		{"no file", filled, os.Remove},
		{"all forks", filled + "ANALYZE @", func(path string) error {
			must.Succeed(t, os.Truncate(path+"_fsm", 0))
			return os.Truncate(path, 0)
		}},
	} {
		table := `public."T ` + c.name + `"`
		path := s.SQL(t, "postgres", statements(table, c.script+
			";CHECKPOINT; SELECT pg_relation_filepath(greatest(oid, reltoastrelid)) FROM pg_class WHERE oid = '@'::regclass")...)
		must.Succeed(t, c.damage(filepath.Join(s.Dir, "data", path)))
		want = append(want, table)
	}
	for table, damage := range map[string]func(string) error{
		"public.short_segment": keep(8),
		"public.no_segment":    func(path string) error { return os.Remove(path + ".1") },
	} {
		path := filepath.Join(s.Dir, "data", s.SQL(t, "postgres",
			statements(table, "CREATE TABLE @ (id int PRIMARY KEY); SELECT pg_relation_filepath('@')")...))
		must.Succeed(t, os.Truncate(path, 1<<30)) // a sparse first segment
		s.SQL(t, "postgres", statements(table, "INSERT INTO @ SELECT generate_series(1, 2000); CHECKPOINT")...)
		must.Succeed(t, damage(path))
		want = append(want, table)
	}
	restart(t, s, "immediate")
	// The lost pages of this table are still in shared buffers.
	path := s.SQL(t, "postgres", statements("cached", indexed+"CHECKPOINT; SELECT pg_relation_filepath('@')")...)
	must.Succeed(t, keep(8)(filepath.Join(s.Dir, "data", path)))
	want = append(want, "public.cached")
	expect(t, s, want...)
	restartAsStandby(t, s, "fast")
	expect(t, s, want[1:]...) // a standby cannot confirm the first
}

func TestAcceptsIntactTables(t *testing.T) {
	s := pgserver.Start(t, "max_prepared_transactions=1")
	for table, script := range map[string]string{
		"unlogged_table": indexed + "ALTER TABLE @ SET UNLOGGED; VACUUM ANALYZE @",
		"truncated":      indexed + "VACUUM @; TRUNCATE @" + stale,
		"in_place":       "BEGIN;" + indexed + "TRUNCATE @; COMMIT" + stale,
		"vacuumed":       indexed + "VACUUM @; DELETE FROM @; VACUUM @" + stale,
		"rolled_back":    "CREATE TABLE @ (id int UNIQUE); BEGIN; INSERT INTO @ SELECT generate_series(1, 2000); ROLLBACK; VACUUM @",
		"rewritten":      indexed + "VACUUM @; DELETE FROM @; VACUUM FULL @" + stale,
		"imported":       "CREATE TABLE @ (id int PRIMARY KEY, v text)" + stale,
		"parent": "CREATE TABLE @ (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE child PARTITION OF @ DEFAULT;" +
			"INSERT INTO @ VALUES (1); ANALYZE @",
		"unpopulated": "CREATE MATERIALIZED VIEW @ AS SELECT 'x' v; VACUUM @; REFRESH MATERIALIZED VIEW @ WITH NO DATA" + stale,
		"own_function": indexed + "CREATE FUNCTION f() RETURNS int IMMUTABLE RETURN 1; CREATE INDEX ON @ ((id + f()));" +
			"CREATE OR REPLACE FUNCTION f() RETURNS int IMMUTABLE RETURN 1 / 0",
	} {
		s.SQL(t, "postgres", statements(table, script)...)
	}
	// The visibility map on disk still lists the pages that the last VACUUM removes.
	const shortened = indexed + "VACUUM @; CHECKPOINT; DELETE FROM @ WHERE id > 500; VACUUM @" + stale
	s.SQL(t, "postgres", statements("shortened", shortened)...)
	s.SQL(t, "postgres", "BEGIN", "LOCK truncated", "PREPARE TRANSACTION 'lock'")
	expect(t, s)
	s.SQL(t, "postgres", "ROLLBACK PREPARED 'lock'")
	s.SQL(t, "postgres", statements("replayed", shortened)...)
	s.SQL(t, "postgres", statements("replayed_empty", indexed+"VACUUM @; DELETE FROM @; VACUUM @"+stale)...)
	restartAsStandby(t, s, "immediate")
	expect(t, s)
	s.Run(t, "pg_ctl", "promote", "-t", "120")
	expect(t, s)
}

func TestAcceptsChangingTables(t *testing.T) {
	s := pgserver.Start(t)
	const refill = "INSERT INTO @ SELECT generate_series(1, 2000); VACUUM @;"
	const round = indexed + "VACUUM @; DELETE FROM @ WHERE id > 500; VACUUM @; DELETE FROM @; VACUUM @;" + refill + "TRUNCATE @;" + refill +
		"VACUUM FULL @; ALTER TABLE @ RENAME TO other; ALTER TABLE other RENAME TO @; ALTER TABLE @ SET UNLOGGED; DROP TABLE @;"
	writer := s.Command(t.Context(), filepath.Join(s.BinDir, "psql"), "-Xq", "-v", "ON_ERROR_STOP=1")
	writer.Stdin = strings.NewReader(strings.Repeat(strings.ReplaceAll(round, "@", "busy"), 8))
	done := make(chan error, 1)
	go func() { done <- writer.Run() }()
	conn, err := s.Connect(t.Context(), "postgres")
	must.Succeed(t, err)
	defer conn.Close(t.Context())
	for len(done) == 0 {
		r := relation{Name: "public.busy"}
		must.Succeed(t, conn.QueryRow(t.Context(), "SELECT coalesce(to_regclass($1)::oid, 0)", r.Name).Scan(&r.OID))
		if table, err := r.check(t.Context(), conn); table.Evidence != "" || err != nil && !isConcurrentDDL(err) {
			t.Fatalf("%v, %v", table, err)
		}
	}
	must.Succeed(t, <-done)
}
