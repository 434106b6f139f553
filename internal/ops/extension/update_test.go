//go:build integration || full

package extension

import (
	"testing"

	"pgha/api"
	"pgha/tests/kit/must"
)

func (s server) testUpdate(t *testing.T) {
	read := func(name string) (versionChange, error) {
		return readChange(t.Context(), s.session(t, "SELECT"), api.ExtensionRequest{Name: name})
	}
	apply := func(c versionChange) error {
		conn := s.session(t, "SELECT")
		defer func() { _ = conn.Close(t.Context()) }()
		return c.apply(t.Context(), conn, "pgstattuple")
	}
	_, err := read("pgstattuple")
	mustRefuse(t, err, "has no extension")
	s.asOwner(t, "DROP FUNCTION IF EXISTS equal CASCADE", "CREATE SCHEMA mine")
	s.SQL(t, "app", "CREATE EXTENSION pgstattuple SCHEMA public VERSION '1.4'", "CREATE EXTENSION pg_trgm SCHEMA mine VERSION '1.3'")
	change, err := read("pgstattuple")
	must.Succeed(t, err)

	s.asOwner(t, "CREATE FUNCTION public.after_plan() RETURNS int RETURN 1")
	mustRefuse(t, apply(change), "public.after_plan()", `ALTER EXTENSION "pgstattuple" UPDATE`)
	if again, _ := read("pgstattuple"); again.from != "1.4" {
		t.Fatalf("after a refusal, the version is %s", again.from)
	}
	s.asOwner(t, "DROP FUNCTION public.after_plan")
	must.Succeed(t, apply(change))
	s.asOwner(t, "SELECT public.pgstattuple('pg_class')") // version 1.4 serves only superusers, and its update revokes all rights

	_, err = read("pg_trgm")
	mustRefuse(t, err, "schema mine", `ALTER EXTENSION "pg_trgm" UPDATE`)
	s.SQL(t, "app", "UPDATE pg_extension SET extversion = '99' WHERE extname = 'pg_trgm'")
	_, err = read("pg_trgm")
	mustRefuse(t, err, "no script", "99")
}
