//go:build integration || full

package sqladmin

import (
	"testing"

	"pgha/tests/kit/must"
)

func TestCreateDatabase(t *testing.T) {
	s := newServer(t)
	t.Run("locales", s.testLocales)
	t.Run("templates", s.testTemplates)
}

func (s server) testTemplates(t *testing.T) {
	s.mustCreateUser(t, NewUser{Name: "guest"})
	for _, c := range []struct{ name, database, sql string }{
		{"version14", "template1", "ALTER SCHEMA public OWNER TO postgres; GRANT ALL ON SCHEMA public TO PUBLIC"},
		{"revoked", "template1", "REVOKE ALL ON SCHEMA public FROM PUBLIC, postgres"},
		{"no_schema", "template1", "DROP SCHEMA public"},
		{"invalid", "postgres", "UPDATE pg_database SET datconnlimit = -2, datistemplate = false WHERE datname = 'template1'"},
		{"no_template", "postgres", "DROP DATABASE template1"},
	} {
		s.mustExecAs(t, "postgres", "", c.database, c.sql)
		s.mustCreateShop(t, c.name)
		s.mustCreateUser(t, NewUser{Name: c.name + "_writer", Database: c.name})
		s.mustExecAs(t, c.name, password, c.name, "CREATE TABLE goods (); GRANT CONNECT ON DATABASE "+c.name+" TO guest")
		s.mustExecAs(t, c.name+"_writer", password, c.name, "CREATE TABLE copied AS TABLE goods")
		s.mustDeny(t, "guest", c.name, "CREATE TABLE public.unwanted ()")
	}
}

func (s server) testLocales(t *testing.T) {
	create := func(name, locale string) error {
		return CreateDatabase(t.Context(), s.dial, NewDatabase{Name: name, Locale: locale})
	}
	must.Succeed(t, create("bytes", "C"))
	s.mustExecAs(t, "postgres", "", "bytes", "DO $$BEGIN ASSERT upper('é') = 'é' AND length('é') = 1; END$$")
	must.Succeed(t, create("letters", "C.UTF-8"))
	s.mustExecAs(t, "postgres", "", "letters", "DO $$BEGIN ASSERT upper('é') = 'É'; END$$")
	for _, locale := range []string{"en_US", "de_DE.ISO-8859-1", "C' OWNER 'x", "../C.UTF-8", "C\n"} {
		checkRefusal(t, locale, create("refused", locale), "such as en_US.UTF-8")
	}
	for locale, want := range map[string]bool{"C.UTF-8": true, "xx_XX.UTF-8": false} {
		if got, err := HasLocale(t.Context(), s.dial, locale); err != nil || got != want {
			t.Errorf("the server has %s: %t, %v", locale, got, err)
		}
	}
	s.mustExecAs(t, "postgres", "", "postgres", "ALTER DATABASE bytes ALLOW_CONNECTIONS false")
	checkRefusal(t, "an interrupted creation", create("bytes", "C.UTF-8"), "with the locale C,")
	must.Succeed(t, create("bytes", "C"))
}
