//go:build integration || full

package tablerestore

import (
	"context"
	_ "embed"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/traps"
)

//go:embed testdata/shop.sql
var shop string

const (
	sourceDB = `p'a "s\t`
	orders   = `"s ""q\".orders`
)

// servers uses the databases sourceDB and "live" in place of two servers.
type servers struct{ *pgserver.Server }

func (s servers) damage(t *testing.T, sql string) {
	s.SQL(t, "postgres", "DROP DATABASE IF EXISTS live (FORCE)", "CREATE DATABASE live TEMPLATE original")
	s.SQL(t, "live", sql)
}

func (s servers) restore(t *testing.T, table string) (Result, error) {
	return Request{
		Table: table, Databases: []string{"postgres", sourceDB}, Schema: "old", BinDir: s.BinDir, WorkDir: s.Dir, Command: s.Command,
		Source: s.Connect, Live: func(ctx context.Context, _ string) (*pgx.Conn, error) { return s.Connect(ctx, "live") },
	}.Run(t.Context())
}

func (s servers) mustRestore(t *testing.T, table string) Result {
	t.Helper()
	r, err := s.restore(t, table)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func (s servers) dump(t *testing.T, args ...string) string {
	return regexp.MustCompile(`restrict \w{20,}`).ReplaceAllString(s.Run(t, "pg_dump", args...), "")
}

func assertEqual[T any](t *testing.T, want, got T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestRestore(t *testing.T) {
	s := servers{pgserver.Start(t)}
	s.SQL(t, "postgres", "CREATE DATABASE original TEMPLATE template0 ENCODING LATIN1")
	s.SQL(t, "original", shop)
	s.SQL(t, "postgres", "CREATE DATABASE "+pgx.Identifier{sourceDB}.Sanitize()+" TEMPLATE original")
	original := s.dump(t, sourceDB)

	for _, c := range []struct {
		name, damage, table string
		rows                int64
	}{
		{"partitioned table", "DROP TABLE " + orders, "ORDERS", 1000},
		{"schema, types and extension", `DROP SCHEMA "s ""q\" CASCADE; DROP EXTENSION citext`, orders, 1000},
		{"one partition", `DROP TABLE "s ""q\"."b\c"`, `b\c`, 901},
		{"identity and inheritance", "DROP TABLE items CASCADE", "items", 3},
		{"no columns", "DROP TABLE odd", "public.odd", 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			s.damage(t, c.damage+"; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO stranger")
			r := s.mustRestore(t, c.table)
			s.SQL(t, "live", "ALTER DEFAULT PRIVILEGES REVOKE ALL ON TABLES FROM stranger")
			assertEqual(t, c.rows, r.Rows)
			assertEqual(t, nil, r.LeftOut)
			assertEqual(t, original, s.dump(t, "live"))
			assertEqual(t, "", s.SQL(t, "live", "SELECT indexrelid::regclass FROM pg_index WHERE NOT indisvalid"))
		})
	}
	t.Run("dependent objects", func(t *testing.T) {
		s.damage(t, "DROP TABLE customers CASCADE")
		r := s.mustRestore(t, "customers")
		if len(r.LeftOut) != 5 {
			t.Errorf("want two views, two foreign keys and the publication, got %q", r.LeftOut)
		}
		script := filepath.Join(s.Dir, "left.sql")
		assertEqual(t, nil, os.WriteFile(script, []byte(r.LeftOutSQL), 0o644))
		s.Run(t, "psql", "-X1", "-v", "ON_ERROR_STOP=1", "-f", script, "live")
		assertEqual(t, original, s.dump(t, "live"))
	})
	t.Run("dependent parts of other tables", func(t *testing.T) {
		const more = `CREATE TABLE bills (id serial); INSERT INTO bills DEFAULT VALUES; CREATE TABLE archive (LIKE bills INCLUDING ALL, whole bills);
			CREATE MATERIALIZED VIEW billed AS TABLE bills`
		s.SQL(t, sourceDB, more)
		defer s.SQL(t, sourceDB, "DROP TABLE bills, archive CASCADE")
		s.damage(t, more+"; DROP TABLE bills CASCADE")
		r := s.mustRestore(t, "bills")
		if len(r.LeftOut) != 3 {
			t.Errorf("want the view, the default and the column, got %q", r.LeftOut)
		}
		script := filepath.Join(s.Dir, "left.sql")
		assertEqual(t, nil, os.WriteFile(script, []byte(r.LeftOutSQL), 0o644))
		s.Run(t, "psql", "-X1", "-v", "ON_ERROR_STOP=1", "-f", script, "live")
		assertEqual(t, "2\n1", s.SQL(t, "live", "INSERT INTO archive DEFAULT VALUES RETURNING id", "TABLE billed"))
	})
	t.Run("violated foreign key", func(t *testing.T) {
		s.damage(t, "DROP TABLE "+orders+"; DELETE FROM customers WHERE id = 7; CREATE PUBLICATION everything FOR ALL TABLES")
		r := s.mustRestore(t, "orders")
		if len(r.LeftOut) != 1 || !strings.Contains(r.LeftOut[0].Reason, "23503") {
			t.Errorf("left out: %q", r.LeftOut)
		}
		assertEqual(t, []string{"everything"}, r.Publications)
		assertEqual(t, "1000", s.SQL(t, "live", "SELECT count(*) FROM "+orders))
	})
	for name, sql := range map[string]string{
		"existing table": "DELETE FROM " + orders + " WHERE id > 5; SELECT nextval('" + orders + "_id_seq')",
		"renamed table":  "ALTER TABLE " + orders + " RENAME TO former",
	} {
		t.Run(name, func(t *testing.T) {
			s.damage(t, sql)
			before := s.dump(t, "live")
			r := s.mustRestore(t, "orders")
			assertEqual(t, "old.orders", r.Into)
			assertEqual(t, nil, r.LeftOut)
			assertEqual(t, before, s.dump(t, "--exclude-schema=old", "live"))
			if _, err := s.restore(t, "orders"); err == nil || !strings.Contains(err.Error(), "earlier restore") {
				t.Errorf("second restore: %v", err)
			}
			assertEqual(t, s.SQL(t, sourceDB, "TABLE "+orders+" ORDER BY id"),
				s.SQL(t, "live", `SET ROLE "o'wner\"`, "TABLE old.orders ORDER BY id"))
		})
	}
	t.Run("undo", func(t *testing.T) { testUndo(t, s) })
	t.Run("a failure changes nothing", func(t *testing.T) {
		s.damage(t, "DROP TABLE odd, "+orders+`; ALTER TYPE "s ""q\".state RENAME VALUE 'new' TO 'open';
			CREATE FUNCTION add_row() RETURNS event_trigger LANGUAGE plpgsql
				AS 'BEGIN INSERT INTO public.odd DEFAULT VALUES; EXCEPTION WHEN undefined_table THEN END';
			CREATE EVENT TRIGGER add_row ON ddl_command_end WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION add_row()`)
		before := s.dump(t, "live")
		for table, want := range map[string]string{
			"orders": "invalid input value for enum", "public.odd": "has 2 rows after loading, but the backup has 1",
			"even": "restore that first", "odd": "2 tables are named odd", "carts": "is unlogged",
			"ids": "did not exist", "pg_class": "did not exist", "表": "did not exist", `x"; DROP TABLE items; --`: "did not exist",
		} {
			if _, err := s.restore(t, table); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", table, err, want)
			}
		}
		assertEqual(t, before, s.dump(t, "live"))
	})
}

func TestFunctionThatNeedsSearchPath(t *testing.T) {
	s := servers{pgserver.Start(t)}
	s.SQL(t, "postgres", "CREATE DATABASE original")
	s.SQL(t, "original", `CREATE FUNCTION one() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1';
		CREATE FUNCTION plus(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1 + one(); END';
		CREATE TABLE sums (a int, b int GENERATED ALWAYS AS (plus(a)) STORED); INSERT INTO sums VALUES (1)`)
	s.SQL(t, "postgres", "CREATE DATABASE "+pgx.Identifier{sourceDB}.Sanitize()+" TEMPLATE original")
	s.damage(t, "DROP TABLE sums")
	if _, err := s.restore(t, "sums"); err == nil || !regexp.MustCompile(`public.plus.*ALTER FUNCTION`).MatchString(err.Error()) {
		t.Errorf("the error names no function or remedy: %v", err)
	}
	s.SQL(t, "live", "ALTER FUNCTION plus SET search_path = public")
	assertEqual(t, 1, s.mustRestore(t, "sums").Rows)
}

func TestRestoreRunsNoFunctionAsSuperuser(t *testing.T) {
	s := servers{pgserver.Start(t)}
	s.SQL(t, "postgres", "CREATE DATABASE original")
	s.SQL(t, "original", traps.Objects)
	s.SQL(t, "postgres", "CREATE DATABASE "+pgx.Identifier{sourceDB}.Sanitize()+" TEMPLATE original")
	original := s.dump(t, "--schema-only", sourceDB)
	for _, c := range []struct{ table, damage string }{
		{"plain", "SELECT"}, {"parted", "SELECT"}, {"keyless", "SELECT"},
		{"keyless", "DROP TABLE traps.keyless CASCADE"},
		{"parted", "DROP TABLE traps.parted"},
		{"part", "DROP TABLE traps.part"},
		{"plain", "DROP TABLE traps.plain, traps.keyless, traps.parted, traps.logless CASCADE; DROP DOMAIN traps.checked"},
	} {
		s.damage(t, c.damage)
		r := s.mustRestore(t, c.table)
		for _, database := range []string{sourceDB, "live"} {
			if sprung := s.SQL(t, database, traps.Sprung); sprung != "" || r.Rows == 0 {
				t.Fatalf("%+v: %d rows, and in %s the superuser has run: %s", c, r.Rows, database, sprung)
			}
		}
		if r.InUse == "" && c.table != "plain" {
			assertEqual(t, original, s.dump(t, "--schema-only", "live"))
		}
		if r.Into == "old.plain" {
			assertEqual(t, "2", s.SQL(t, "live", "SELECT twice FROM old.plain"))
		}
	}
	// The traps themselves must work, also after SET ROLE.
	s.SQL(t, sourceDB, "SET ROLE trapper", "INSERT INTO traps.plain (amount, mood, word) VALUES (1, 'calm'::text::traps.mood, 'b')",
		"SELECT count(*) FROM traps.parted")
	assertEqual(t, "cast, constraint, default, domain, generated, index, operator, partition, policy, statistics, trigger",
		s.SQL(t, sourceDB, traps.Sprung))
}
