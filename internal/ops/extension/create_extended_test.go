//go:build full && extended

package extension

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/must"
)

// The script of postgis_topology leaves the database's search_path in the session.
func TestScriptCannotRedirectLaterStatements(t *testing.T) {
	s := startServer(t)
	s.asOwner(t, `CREATE FUNCTION public.current_database() RETURNS name STABLE LANGUAGE plpgsql
		AS $$ BEGIN RAISE 'the function of the owner runs as %', current_user; END $$`,
		"ALTER DATABASE app SET search_path = public, pg_catalog")
	mustRefuse(t, s.add(t, "postgis_topology", ""), "public.current_database()", "--schema")
	in := api.ExtensionRequest{Name: "postgis_topology", Schema: "extensions"}
	err := new(work).inspectScripts(t.Context(), s.session(t, "SELECT"), in)
	mustRefuse(t, err, "search_path")
	_, remedy, _ := strings.Cut(err.Error(), "first run: ")
	s.asOwner(t, remedy)
	must.Succeed(t, new(work).inspectScripts(t.Context(), s.session(t, "SELECT"), in))
	must.Succeed(t, s.add(t, "postgis_topology", "extensions"))
}

func TestOwnerUsesLargeExtensions(t *testing.T) {
	s := startServer(t)
	for _, name := range []string{"postgis_topology", "postgis_raster", "pg_partman"} {
		must.Succeed(t, s.add(t, name, ""))
	}
	s.asOwner(t, "SELECT CreateTopology('roads', 4326)", "SELECT TopoGeo_AddPoint('roads', ST_SetSRID(ST_Point(8, 50), 4326))",
		"CREATE TABLE stops ()", "SELECT AddTopoGeometryColumn('roads', 'public', 'stops', 'place', 'POINT')")
	s.requireDumps(t)
	mustRefuse(t, s.drop(t, "postgis_topology"), "public.stops")
	s.asOwner(t, "SELECT DropTopology('roads')")
	for _, name := range []string{"pg_partman", "postgis_raster", "postgis_topology", "postgis"} {
		must.Succeed(t, s.drop(t, name))
	}
}
