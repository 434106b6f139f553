//go:build full

package harden

import (
	"testing"

	"pgha/tests/kit/pgserver"
)

func TestClosingPublicSchemaSparesOwner(t *testing.T) {
	s := pgserver.Start(t)
	s.SQL(t, "postgres", "CREATE ROLE shop", "CREATE DATABASE shop OWNER shop")
	s.SQL(t, "shop", "ALTER SCHEMA public OWNER TO postgres; GRANT ALL ON SCHEMA public TO PUBLIC") // as in PostgreSQL 14
	s.SQL(t, "shop", closePublicSchemaSQL, "SET ROLE shop", "CREATE TABLE public.orders ()")
	if s.SQL(t, "shop", "SELECT has_schema_privilege('public', 'public', 'CREATE')") != "f" {
		t.Error("the schema is still open to all")
	}
}
