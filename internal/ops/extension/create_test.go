//go:build full && extended

package extension

import (
	"testing"

	"pgha/api"
	"pgha/tests/pgserver"
)

// The script of postgis_topology leaves the database's search_path in the session.
func TestScriptCannotRedirectLaterStatements(t *testing.T) {
	s := pgserver.Start(t)
	s.SQL(t, "postgres", "CREATE ROLE app", "CREATE DATABASE app OWNER app")
	s.SQL(t, "app", "SET ROLE app", `CREATE FUNCTION public.format(text, oid, name, boolean) RETURNS text LANGUAGE plpgsql
		AS $$ BEGIN RAISE 'the function of the owner runs as %', current_user; END $$`)
	conn, err := s.Connect(t.Context(), "app")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(t.Context()) }()
	if err := createAndGrant(t.Context(), conn, api.ExtensionRequest{Name: "postgis_topology"}, "app"); err != nil {
		t.Fatal(err)
	}
}
