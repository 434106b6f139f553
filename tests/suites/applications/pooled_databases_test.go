//go:build full

package applications

import (
	"strings"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/pgserver"
)

// testPooledNewDatabases uses new databases at once, and restores their dumps on a server without pgha.
func testPooledNewDatabases(t *testing.T, c *clustertest.Cluster) {
	c.MustFail(t, "n1", []string{"db", "create", "--locale", "xx_XX.UTF-8", "sorted"}, "lacks the locale")
	plain := pgserver.Start(t)
	plain.SQL(t, "postgres", "CREATE ROLE app")
	for name, create := range map[string][]string{
		"pristine": {"psql", "-c", "CREATE DATABASE pristine OWNER app TEMPLATE template0"},
		"private":  {"db", "create", "--owner", "app", "private"},
		"sorted":   {"db", "create", "--owner", "app", "--locale", "C.UTF-8", "sorted"},
	} {
		c.MustRun(t, "n1", create...)
		c.ExecAsApp(t, "n1", name, "CREATE TABLE kept (id int)")
		c.ExecAsApp(t, "n2", name, "INSERT INTO kept VALUES (7)")

		restore := plain.Command(t.Context(), "psql", "-X", "-v", "ON_ERROR_STOP=1", "-d", "postgres")
		restore.Stdin = strings.NewReader(c.Dump(t, c.AwaitHealthy(t).Leader, name))
		if out, err := restore.CombinedOutput(); err != nil {
			t.Fatalf("restore %s: %v: %s", name, err, out)
		}
		if got := plain.SQL(t, name, "TABLE kept"); got != "7" {
			t.Errorf("the restored table of %s has %q", name, got)
		}
		c.Query(t, "n1", "DROP DATABASE "+name+" WITH (FORCE)")
	}
}
