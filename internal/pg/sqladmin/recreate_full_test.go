//go:build full

package sqladmin

import (
	"context"
	"path/filepath"
	"testing"

	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/traps"
)

const pathlessSQL = `CREATE SCHEMA "a, 'b"; ALTER DATABASE shop SET search_path = "a, 'b", public; SET search_path = public, "a, 'b";
CREATE FUNCTION "a, 'b".one() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1';
CREATE FUNCTION checked(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1 + one(); END';
CREATE FUNCTION stored(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1 + one()';
CREATE FUNCTION indexed(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1 + one(); END';
CREATE FUNCTION own(int) RETURNS int IMMUTABLE LANGUAGE sql SET search_path = pg_catalog AS 'SELECT $1';
CREATE TABLE t (id int CHECK (checked(id) > own(0)), next int GENERATED ALWAYS AS (stored(id)) STORED);
CREATE INDEX ON t (indexed(id)); INSERT INTO t VALUES (1); GRANT SELECT ON t TO trapper; SELECT lo_from_bytea(7, 'large');
CREATE TABLE changes (tag text);
CREATE FUNCTION record() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.changes VALUES (tg_tag); END';
CREATE EVENT TRIGGER record ON ddl_command_end WHEN TAG IN ('ALTER FUNCTION') EXECUTE FUNCTION record()`

func TestRecreationWithFunctionsThatNeedSearchPath(t *testing.T) {
	source, live := pgserver.Start(t), pgserver.Start(t)
	source.SQL(t, "postgres", "CREATE DATABASE shop")
	source.SQL(t, "shop", traps.Objects, pathlessSQL)
	transfer := func(_ context.Context, create bool, args ...string) error {
		file := filepath.Join(source.Dir, "dump")
		source.Run(t, "pg_dump", append(args, "--format=custom", "--file", file, "shop")...)
		target := []string{"--dbname=shop"}
		if create {
			target = []string{"--dbname=postgres", "--create"}
		}
		live.Run(t, "pg_restore", append(target, "--exit-on-error", file)...)
		return nil
	}
	describe := func(s *pgserver.Server) string {
		return s.SQL(t, "shop", "TABLE t", "TABLE changes", "SELECT lo_get(7)", "SHOW search_path",
			"SELECT proname, proconfig FROM pg_proc WHERE oid >= 16384 AND proconfig IS NOT NULL ORDER BY 1",
			"SELECT relname, relacl FROM pg_class WHERE relnamespace = 'public'::regnamespace ORDER BY 1")
	}
	roundTrip := func() {
		t.Helper()
		want := describe(source)
		if _, err := (Recreation{Name: "shop", Copy: source.Connect, Live: live.Connect, Transfer: transfer}).Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		for name, s := range map[string]*pgserver.Server{"copy": source, "new database": live} {
			if got := describe(s); got != want {
				t.Errorf("the %s has\n%s\nwant\n%s", name, got, want)
			}
		}
	}
	roundTrip()

	live.SQL(t, "postgres", "DROP DATABASE shop")
	source.SQL(t, "shop", "CREATE EXTENSION earthdistance SCHEMA public CASCADE; CREATE INDEX ON t USING gist (ll_to_earth(id, id))")
	roundTrip()
}
