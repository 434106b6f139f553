//go:build full

package applications

import (
	"fmt"
	"strings"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// testPooledDumps runs pg_dump as a user from whom a policy hides rows. The table wide follows that table, and outlasts the pipe's
// buffer, so the reader decides how long each dump runs.
func testPooledDumps(t *testing.T, c *clustertest.Cluster) {
	c.Query(t, "n1", `CREATE TABLE tenants AS SELECT generate_series(1, 10) AS id; ALTER TABLE tenants ADD PRIMARY KEY (id);
		ALTER TABLE tenants ENABLE ROW LEVEL SECURITY; CREATE POLICY few ON tenants USING (id < 3); GRANT SELECT ON tenants TO app`)
	defer func() { c.Query(t, "n1", "DROP TABLE tenants") }()
	dump := func(flags, readAfter string) (string, error) {
		script := fmt.Sprintf(`set -o pipefail; PGPASSWORD=%s pg_dump -h %s -U %s -t tenants -t wide %s %s | (set +o pipefail; %s; wc -l)`,
			testbed.AppPassword, c.Addr("n2"), testbed.AppUser, flags, testbed.AppDatabase, readAfter)
		return c.Host("n2").Run(clustertest.Within(t, clustertest.Timeout), "bash", "-c", script)
	}
	// Status has the report within a few seconds, and the check of dumps runs every second.
	isReported := "until " + bin + " status --json | grep -q 'runs through the pooler'; do sleep 1; done"
	if _, err := dump("--exclude-table-data=tenants", isReported); err != nil {
		t.Errorf("a dump that omits no row of its tables: %v", err)
	}
	isEnded := "until " + bin + " events --json | grep -q 'omits the rows of public.tenants'; do sleep 1; done"
	if out, err := dump("", isEnded); err == nil || !strings.Contains(err.Error(), "pg_dump: error") {
		t.Errorf("a dump that omits rows: got %s lines and %v, want an error of pg_dump", out, err)
	}
	c.AwaitHealthy(t)
}
