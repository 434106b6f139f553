//go:build full

package applications

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// testBackupsOnLocalDisks backs up to the data nodes' own disks, powers off the primary, and runs point-in-time recovery from the
// other node's copy. The lost node must hold backups again after it returns.
func testBackupsOnLocalDisks(t *testing.T, c *clustertest.Cluster) {
	c.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		t.Logf("%s", c.MustRun(t, "n1", "backup", "on", "--yes"))
		c.RequireNoClientErrors(t, w)
	})
	// awaitFullBackups waits until host lists a full backup on each disk. The disk of a node that was down is listed once it
	// receives WAL again.
	awaitFullBackups := func(t *testing.T, host string) {
		t.Helper()
		err := testbed.Until(clustertest.Within(t, clustertest.Timeout), "a full backup on each disk", func() error {
			var list []api.Backup
			clustertest.Decode(t, c.MustRun(t, host, "backup", "list", "--json"), &list)
			var nodes []string
			for _, b := range list {
				if b.Full && time.Now().After(b.Ended) { // usable for a restore to the current time
					nodes = append(nodes, b.Node)
				}
			}
			if slices.Sort(nodes); !slices.Equal(slices.Compact(nodes), []string{"n1", "n2"}) {
				return fmt.Errorf("there are some on those of %v", nodes)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	awaitFullBackups(t, "n2")
	sql := func(host, query string, flags ...string) string {
		t.Helper()
		return strings.TrimSpace(c.MustRun(t, host,
			append(append([]string{"psql"}, flags...), "-d", testbed.AppDatabase, "-XAtqc", query)...))
	}
	c.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		lost := c.AwaitHealthy(t).Leader
		survivor := clustertest.OtherDataNode(lost)
		sql(survivor, "CREATE TABLE parcels AS SELECT generate_series(1, 1000) AS id")
		target := sql(survivor, "SELECT clock_timestamp() AT TIME ZONE 'UTC'") + "+00"
		sql(survivor, "DROP TABLE parcels")
		if err := c.PowerOff(lost); err != nil {
			t.Fatal(err)
		}
		c.AwaitCommit(t, w)
		t.Logf("%s", c.MustRun(t, survivor, "restore", "--to", target, "--beside"))
		if got := sql(survivor, "SELECT count(*) FROM parcels", "--beside"); got != "1000" {
			safety.WrongRestoredData.Errorf(t, "the dropped table has %s rows in the past", got)
		}
		if err := c.PowerOn(clustertest.Within(t, clustertest.Timeout), lost); err != nil {
			t.Fatal(err)
		}
		c.AwaitHealthy(t)
		c.MustRun(t, survivor, "restore", "drop")
		c.MustRun(t, survivor, "backup", "now")
		awaitFullBackups(t, survivor)
		t.Logf("%s%s", c.MustRun(t, lost, "backup"), c.MustRun(t, lost, "backup", "list"))
	})
	c.MustRun(t, "n1", "backup", "off", "--yes")
}
