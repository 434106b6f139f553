//go:build integration || full

package pgbouncer

import (
	"strings"
	"testing"

	"pgha/tests/kit/must"
)

func TestOnlyThePoolerReadsVerifiers(t *testing.T) {
	b := newFixture(t, Transaction)
	admin := b.superuser(t)
	exec := func(sql string) error {
		_, err := admin.Exec(t.Context(), sql)
		return err
	}
	must.Succeed(t, exec("ALTER DATABASE postgres OWNER TO app"))
	must.Succeed(t, exec(strings.Join(FormerLookup.InstallSQL(), ";")))
	for i, object := range []string{"SCHEMA pgha_pooler", "FUNCTION pgha_pooler.login"} {
		must.Succeed(t, exec("CREATE TABLE pgha_pooler.kept (); ALTER "+object+" OWNER TO app"))
		for range 2 {
			must.Succeed(t, exec(strings.Join(FormerLookup.InstallSQL(), ";")))
		}
		var owners string
		var tables int
		must.Succeed(t, admin.QueryRow(t.Context(), `SELECT string_agg(nspowner::regrole || ' ' || proowner::regrole, ','),
			(SELECT count(*) FROM pg_class WHERE relname = 'kept')
			FROM pg_proc JOIN pg_namespace n ON n.oid = pronamespace WHERE proname = 'login'`).Scan(&owners, &tables))
		if owners != "postgres postgres" || tables != i+1 {
			t.Errorf("after app owned %s: the owners are %q, and %d of %d tables remain", object, owners, tables, i+1)
		}
	}

	app := b.dialApp(t)
	for _, l := range []Lookup{FormerLookup, CurrentLookup} {
		must.Succeed(t, exec("GRANT USAGE ON SCHEMA "+l.schema+" TO app; GRANT EXECUTE ON FUNCTION "+l.function()+" TO app"))
		_, err := app.Exec(t.Context(), l.ReadySQL())
		checkErrorContains(t, err, "only PgBouncer")

		must.Succeed(t, exec("SET SESSION AUTHORIZATION "+AuthUser))
		must.Succeed(t, exec(l.ReadySQL()))
		checkErrorContains(t, exec("DO $$BEGIN PERFORM "+l.function()+"('app'); END$$"), "only PgBouncer")
		must.Succeed(t, exec("RESET SESSION AUTHORIZATION"))
	}
}
