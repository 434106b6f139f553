//go:build integration || full

package schemacheck

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/wait"
)

func TestSchemaChecks(t *testing.T) {
	s := pgserver.Start(t)
	t.Run("dependents", func(t *testing.T) { testDependents(t, s) })
	t.Run("slow dependents", func(t *testing.T) { testSlowDependents(t, s) })
	t.Run("keys", func(t *testing.T) { testKeys(t, s) })
	t.Run("indexes", func(t *testing.T) { testInvalidIndexes(t, s) })
	t.Run("names", func(t *testing.T) { testNames(t, s) })
	t.Run("advice", func(t *testing.T) { testAdvice(t, s) })
}

func connect(t *testing.T, s *pgserver.Server, statements ...string) *pgx.Conn {
	t.Helper()
	conn, err := s.Connect(t.Context(), "postgres")
	must.Succeed(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	execute(t, conn, statements...)
	return conn
}

func execute(t *testing.T, conn *pgx.Conn, statements ...string) {
	t.Helper()
	for _, sql := range statements {
		_, err := conn.Exec(t.Context(), sql)
		must.Succeed(t, err)
	}
}

func testKeys(t *testing.T, s *pgserver.Server) {
	check, app := connect(t, s, "SET lock_timeout = '30s'"), connect(t, s, "SET search_path = k")
	const serial = "CREATE TABLE t (id serial PRIMARY KEY);"
	for _, c := range []struct {
		schema string
		value  int64
		want   string // percent, columns, NeedsMigration
	}{
		{serial, 1_600_000_000, ""},
		{serial, 1_620_000_000, "75 1 false"},
		{serial, 2147483647, "100 1 false"},
		{serial + "ALTER TABLE t ALTER id TYPE bigint", 2e9, "93 0 false"},
		{serial + "ALTER SEQUENCE t_id_seq AS bigint", 3e9, "100 1 false"},
		{serial + `CREATE TABLE "it's" ("A b" smallint REFERENCES t)`, 30000, "91 1 false"},
		{serial + "CREATE VIEW v AS TABLE t", 2e9, "93 1 true"},
		{serial + "CREATE FUNCTION f(int8) RETURNS bool RETURN true; ALTER TABLE t ADD CHECK (f(id))", 2e9, "93 1 true"},
		{"CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY)", 2e9, "93 1 false"},
		{"CREATE TABLE t (id serial) PARTITION BY RANGE (id); CREATE TABLE p PARTITION OF t DEFAULT", 2e9, "93 1 true"},
		{`CREATE TABLE t (n int, id bigserial, PRIMARY KEY (n, id));
		  CREATE TABLE u (id int UNIQUE, n int, FOREIGN KEY (n, id) REFERENCES t); CREATE TABLE v (u int REFERENCES u (id))`, 2e9, "93 2 false"},
		{"CREATE SEQUENCE t_id_seq; CREATE TABLE t (a int DEFAULT nextval('t_id_seq'), b int DEFAULT nextval('t_id_seq') % 9)", 2e9, "93 1 false"},
		{"CREATE SEQUENCE t_id_seq; CREATE DOMAIN d int; CREATE TABLE t (a d DEFAULT nextval('t_id_seq'))", 2e9, "93 1 true"},
		{"CREATE SEQUENCE t_id_seq AS int INCREMENT -1", -2e9, "93 0 false"},
		{"CREATE SEQUENCE t_id_seq MAXVALUE 100 INCREMENT 60", 61, "100 0 false"},
		{"CREATE SEQUENCE t_id_seq START 80000000 MAXVALUE 99999999", 80_000_000, ""},
		{"CREATE SEQUENCE t_id_seq START 80000000 MAXVALUE 99999999", 96_000_000, "80 0 false"},
		{"CREATE SEQUENCE t_id_seq START -800 MINVALUE -999 INCREMENT -1", -801, ""},
		{serial + "ALTER SEQUENCE t_id_seq START 2000000000 MAXVALUE 2099999999", 2e9, ""},
		{serial + "ALTER SEQUENCE t_id_seq CYCLE", 2e9, ""},
		{"CREATE TABLE t (id bigserial)", 3e9, ""},
		{"CREATE TEMP TABLE t (id serial)", 2e9, ""},
	} {
		execute(t, app, "CREATE SCHEMA k", c.schema, fmt.Sprintf("SELECT setval('t_id_seq', %d)", c.value))
		keys, err := ReadScarceKeys(t.Context(), check)
		must.Succeed(t, err)
		got := ""
		for _, k := range keys {
			got += fmt.Sprint(int(100*k.Usage()), len(k.Columns), k.NeedsMigration)
			if k.NeedsMigration || k.NearsChosenLimit() {
				continue
			}
			execute(t, app, append(k.WideningSQL(), "SELECT nextval('t_id_seq')")...)
			if left, err := ReadScarceKeys(t.Context(), check); err != nil || len(left) > 0 {
				t.Errorf("%s: after %q: %+v, %v", c.schema, k.WideningSQL(), left, err)
			}
		}
		if got != c.want {
			t.Errorf("%s at %d: got %q, want %q", c.schema, c.value, got, c.want)
		}
		execute(t, app, "DROP SCHEMA k CASCADE; DISCARD TEMP")
	}
	execute(t, app, "CREATE SCHEMA k", serial, "CREATE SEQUENCE other; SELECT setval('t_id_seq', 2000000000)",
		"BEGIN; LOCK t; DROP SEQUENCE other")
	if keys, err := ReadScarceKeys(t.Context(), check); err != nil || len(keys) != 1 {
		t.Errorf("during a migration: %+v, %v", keys, err)
	}
}

// testDependents also proves each dependent that has a statement: it works before the change to bigint, and fails after it.
func testDependents(t *testing.T, s *pgserver.Server) {
	check, app := connect(t, s), connect(t, s, "SET search_path = k")
	const (
		note    = "CREATE FUNCTION note(int) RETURNS int RETURN 1;"
		trigger = note + "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM note(NEW.id); RETURN NULL; END';" +
			"CREATE TRIGGER noted AFTER INSERT ON %s FOR EACH ROW EXECUTE FUNCTION f()"
	)
	for _, c := range []struct{ schema, want, statement string }{
		{`CREATE TABLE "a(b" (id int REFERENCES t); CREATE EXTENSION intarray; CREATE PUBLICATION p;
		  CREATE FUNCTION f(int8) RETURNS bool LANGUAGE sql AS 'SELECT true'`, "", ""},
		{fmt.Sprintf(trigger, "t"), "trigger noted on k.t, function k.note(integer)", "INSERT INTO t DEFAULT VALUES"},
		{"CREATE TABLE u (id int REFERENCES t); CREATE TABLE child () INHERITS (u);" + fmt.Sprintf(trigger, "child"),
			"trigger noted on k.child, function k.note(integer)", "INSERT INTO child VALUES (1)"},
		{note, "function k.note(integer)", "SELECT note(id) FROM t"},
		{"CREATE FUNCTION f() RETURNS TABLE (i int) LANGUAGE plpgsql AS 'BEGIN RETURN QUERY TABLE T; END'", "function k.f()", "SELECT f()"},
		{"CREATE FUNCTION f(t) RETURNS text LANGUAGE sql AS 'SELECT chr($1.id)'", "function k.f(k.t)", "SELECT f(ROW(65))"},
		{"CREATE PUBLICATION p FOR TABLE t", "publication p", ""},
	} {
		execute(t, app, "CREATE SCHEMA k; CREATE TABLE t (id serial PRIMARY KEY); SELECT setval('t_id_seq', 2000000000)", c.schema, c.statement)
		keys, err := ReadScarceKeys(t.Context(), check)
		if err != nil || len(keys) != 1 || strings.Join(keys[0].Dependents, ", ") != c.want {
			t.Fatalf("%s: got %+v, %v, want %q", c.schema, keys, err, c.want)
		}
		execute(t, app, keys[0].WideningSQL()...)
		fresh := connect(t, s, "SET search_path = k") // without cached plans
		if _, err := fresh.Exec(t.Context(), c.statement); err == nil && c.statement != "" {
			t.Errorf("%s works with bigint", c.statement)
		}
		execute(t, app, "DROP SCHEMA k CASCADE; DROP PUBLICATION IF EXISTS p")
	}
}

// testSlowDependents blocks the search for dependents with a lock.
func testSlowDependents(t *testing.T, s *pgserver.Server) {
	check := connect(t, s)
	app := connect(t, s, "CREATE TABLE public.slow (id serial); SELECT setval('public.slow_id_seq', 2e9::int)",
		"BEGIN; LOCK pg_publication")
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
	defer cancel()
	keys, err := ReadScarceKeys(ctx, check)
	if err != nil || len(keys) != 1 || strings.Join(keys[0].Dependents, ", ") != unknownDependents {
		t.Errorf("got %+v, %v", keys, err)
	}
	execute(t, app, "ROLLBACK", "DROP TABLE public.slow")
}

func testInvalidIndexes(t *testing.T, s *pgserver.Server) {
	check := connect(t, s, "CREATE TABLE public.people (mail text)")
	repair := func(want string) {
		t.Helper()
		indexes, err := ReadInvalidIndexes(t.Context(), check)
		must.Succeed(t, err)
		got := ""
		for _, i := range indexes {
			got += i.RepairSQL()
		}
		if got != want {
			t.Fatalf("got the remedy %q, want %q", got, want)
		}
		execute(t, check, got)
	}
	writer, builder := connect(t, s), connect(t, s)
	for _, c := range []struct{ interrupted, remedy string }{
		{"CREATE UNIQUE INDEX CONCURRENTLY mail ON public.people (mail)", "REINDEX INDEX CONCURRENTLY public.mail"},
		{"REINDEX INDEX CONCURRENTLY public.mail", "DROP INDEX CONCURRENTLY public.mail_ccnew"},
	} {
		execute(t, writer, "BEGIN; INSERT INTO public.people VALUES ('a')")
		build := builder.PgConn().Exec(t.Context(), c.interrupted)
		wait.Until(t, "the build", func() bool { return s.SQL(t, "postgres", "SELECT 1 FROM pg_index WHERE NOT indisvalid") != "" })
		repair("")
		execute(t, check, fmt.Sprintf("SELECT pg_cancel_backend(%d)", builder.PgConn().PID()))
		if build.Close() == nil {
			t.Fatal("the build was not canceled")
		}
		execute(t, writer, "ROLLBACK")
		repair(c.remedy)
		repair("")
	}

	execute(t, writer, `SET search_path = public; CREATE TABLE whole (i int) PARTITION BY LIST (i);
		CREATE TABLE part PARTITION OF whole DEFAULT; INSERT INTO whole VALUES (1), (1); CREATE UNIQUE INDEX parent ON ONLY whole (i)`)
	repair("")
	if _, err := writer.Exec(t.Context(), "CREATE UNIQUE INDEX CONCURRENTLY child ON part (i)"); err == nil {
		t.Fatal("the index admitted duplicates")
	}
	execute(t, writer, "ALTER INDEX parent ATTACH PARTITION child; DELETE FROM whole")
	repair("REINDEX INDEX CONCURRENTLY public.child")
	repair("SET lock_timeout = 1000; ALTER INDEX public.parent ATTACH PARTITION public.child")
	execute(t, writer, "INSERT INTO whole VALUES (1) ON CONFLICT (i) DO NOTHING")
}

func testNames(t *testing.T, s *pgserver.Server) {
	const database = "it's=latin"
	s.SQL(t, "postgres", `CREATE DATABASE "it's=latin" ENCODING LATIN1 TEMPLATE template0`)
	run := func(sql string) {
		t.Helper()
		conn, err := s.Connect(t.Context(), database)
		must.Succeed(t, err)
		defer func() { _ = conn.Close(t.Context()) }()
		execute(t, conn, "SET client_encoding = UTF8")
		execute(t, conn, sql)
	}
	run(`CREATE TABLE public.U&"b\00FCcher" (id serial); SELECT setval(seqrelid, 2000000000) FROM pg_sequence`)
	check, err := s.Connect(t.Context(), database)
	must.Succeed(t, err)
	defer func() { _ = check.Close(t.Context()) }()
	keys, err := ReadScarceKeys(t.Context(), check)
	if err != nil || len(keys) != 1 || keys[0].Sequence != `public."bücher_id_seq"` {
		t.Fatalf("got %+v, %v", keys, err)
	}
	run(strings.Join(keys[0].WideningSQL(), ";"))
}

func testAdvice(t *testing.T, s *pgserver.Server) {
	s.SQL(t, "postgres", `CREATE TABLE hollow AS SELECT i, repeat('x', 200) FROM generate_series(1, 10000) i;
		CREATE TABLE dense AS TABLE hollow; CREATE TABLE airy WITH (fillfactor = 20) AS TABLE hollow; CREATE TABLE stale AS TABLE hollow;
		CREATE TABLE d (a int, b text); CREATE INDEX plain ON d (a); ALTER TABLE d ADD PRIMARY KEY (a);
		CREATE INDEX ON d (a) WHERE a > 0; CREATE INDEX ON d (a, b); CREATE INDEX ON d USING hash (a); CREATE INDEX ON d (upper(b));
		CREATE INDEX ON d (b); CREATE INDEX ON d (b text_pattern_ops); CREATE INDEX low ON d (lower(b)); CREATE INDEX again ON d (lower(b));
		CREATE TABLE u (a int); CREATE UNIQUE INDEX named_in_errors ON u (a); ALTER TABLE u ADD UNIQUE (a);
		DELETE FROM hollow WHERE i % 10 > 0; DELETE FROM stale WHERE i % 2 = 0; SELECT pg_stat_force_next_flush()`,
		"VACUUM ANALYZE hollow, dense, airy")
	check, limits := connect(t, s, "SET lock_timeout = '30s'"), Limits{WastedBytes: 1 << 20, DeadRows: 4000}
	migration := connect(t, s, "BEGIN; LOCK public.hollow, public.stale, public.d")
	advice, err := ReadAdvice(t.Context(), check, limits)
	must.Succeed(t, err)
	execute(t, check, advice[0].SQL) // must not queue behind the lock
	execute(t, migration, "ROLLBACK")
	var remedies []string
	for _, a := range advice {
		remedies = append(remedies, a.SQL)
	}
	const want = "VACUUM (FULL, ANALYZE, SKIP_LOCKED) public.hollow; VACUUM (ANALYZE) public.stale; " +
		"DROP INDEX CONCURRENTLY public.again; DROP INDEX CONCURRENTLY public.plain"
	if strings.Join(remedies, "; ") != want {
		t.Fatalf("got %+v, want %s", advice, want)
	}
	execute(t, check, remedies...)
	if left, err := ReadAdvice(t.Context(), check, limits); err != nil || len(left) > 0 {
		t.Errorf("after the remedies: %+v, %v", left, err)
	}
}
