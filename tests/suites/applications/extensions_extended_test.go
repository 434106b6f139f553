//go:build full && extended

package applications

import (
	"strings"
	"testing"

	"pgha/tests/kit/clustertest"
)

func TestLargeExtensions(t *testing.T) { onSharedCluster(t, testLargeExtensions) }

// testLargeExtensions uses extensions that are not relocatable or have configuration tables.
func testLargeExtensions(t *testing.T, c *clustertest.Cluster) {
	for _, name := range []string{"postgis", "postgis_raster", "pg_partman"} {
		c.MustRun(t, "n1", extensionArgs("add", name)...)
	}
	interval := "p_interval => '1 day'"
	if strings.HasPrefix(c.Query(t, "n1", "SELECT extversion FROM pg_extension WHERE extname = 'pg_partman'"), "4.") {
		interval = "'native', 'daily'"
	}
	clustertest.Must(t, execAsOwner(t, c, `CREATE EXTENSION IF NOT EXISTS postgis;
		SELECT ST_Transform(ST_SetSRID(ST_Point(8, 50), 4326), 3857), ST_MakeEmptyRaster(2, 2, 0, 0, 1);
		INSERT INTO spatial_ref_sys (srid, proj4text) VALUES (990001, '+proj=longlat');
		CREATE TABLE visits (at timestamptz NOT NULL, place geometry) PARTITION BY RANGE (at); CREATE TABLE visits_template (LIKE visits);
		SELECT partman.create_parent('public.visits', 'at', `+interval+`, p_template_table => 'public.visits_template');
		SELECT partman.run_maintenance()`))
	if err := execAsOwner(t, c, "CREATE TABLE partman.planted ()"); err == nil {
		t.Error("the owner can create objects in the schema partman")
	}
	requireOwnerCanDump(t, c)
	clustertest.Must(t, execAsOwner(t, c, "DROP TABLE visits, visits_template"))
	for _, name := range []string{"pg_partman", "postgis_raster", "postgis"} {
		c.MustRun(t, "n1", extensionArgs("drop", name, "--yes")...)
	}
	c.MustRun(t, "n1", "config", "unset", "--yes", "extension_packages")
}
