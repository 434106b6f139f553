//go:build full

package applications

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
)

// testInvalidDatabase marks a database as an interrupted DROP DATABASE does. Commands must skip it, and status must advise the drop.
func testInvalidDatabase(t *testing.T, cluster *clustertest.Cluster) {
	c := newNodePair(t, cluster)
	c.execSQL(t, "postgres", `CREATE DATABASE "it's ""gone"""`, `UPDATE pg_database SET datconnlimit = -2 WHERE datname = 'it''s "gone"'`)
	s := c.AwaitCondition(t, c.replica, api.CodeDatabaseInvalid)
	c.MustRun(t, c.replica, "collation")
	c.MustRun(t, c.replica, "collation", "refresh")
	if s := c.AwaitHealthy(t); clustertest.HasCondition(s, api.CodeDatabaseUninspected) {
		t.Errorf("status blames the inspection: %v", s.Conditions)
	}
	c.runScript(t, c.replica, strings.Replace(s.Conditions.With(api.CodeDatabaseInvalid)[0].Remedy, "pgha", bin, 1)+" --yes")
	c.AwaitStatus(t, c.replica, "the note to end", func(s api.Status) bool { return !clustertest.HasCondition(s, api.CodeDatabaseInvalid) })
}
