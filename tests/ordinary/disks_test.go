//go:build full

package ordinary

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
	"pgha/tests/safety"
)

// disks keeps copies on the data nodes' own disks, loses the primary's host with its copy,
// and goes back in time on the other. The one that was lost holds copies again afterwards.
func disks(t *testing.T, c *clustertest.Cluster) {
	c.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		t.Logf("%s", c.MustRun(t, "n1", "backup", "on", "--yes"))
		c.RequireNoClientErrors(t, w)
	})
	// onBoth waits until a node lists a full backup on each disk: a disk whose node was away is
	// listed once it takes WAL again.
	onBoth := func(t *testing.T, host string) {
		t.Helper()
		err := testbed.Until(clustertest.Within(t, clustertest.Timeout), "a full backup on each disk", func() error {
			var list []api.Backup
			clustertest.Decode(t, c.MustRun(t, host, "backup", "list", "--json"), &list)
			var nodes []string
			for _, b := range list {
				if b.Full && time.Now().After(b.Ended) { // one can go back to the present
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
	onBoth(t, "n2")
	sql := func(host, query string, where ...string) string {
		t.Helper()
		return strings.TrimSpace(c.MustRun(t, host, append(append([]string{"psql"}, where...), "-d", testbed.AppDatabase, "-XAtqc", query)...))
	}
	c.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		lost := c.AwaitHealthy(t).Leader
		left := clustertest.OtherDataNode(lost)
		sql(left, "CREATE TABLE parcels AS SELECT generate_series(1, 1000) AS id")
		before := sql(left, "SELECT clock_timestamp() AT TIME ZONE 'UTC'") + "+00"
		sql(left, "DROP TABLE parcels")
		if err := c.PowerOff(lost); err != nil {
			t.Fatal(err)
		}
		c.AwaitCommit(t, w)
		t.Logf("%s", c.MustRun(t, left, "restore", "--to", before, "--beside"))
		if got := sql(left, "SELECT count(*) FROM parcels", "--beside"); got != "1000" {
			safety.WrongRestoredData.Errorf(t, "the dropped table has %s rows in the past", got)
		}
		if err := c.PowerOn(clustertest.Within(t, clustertest.Timeout), lost); err != nil {
			t.Fatal(err)
		}
		c.AwaitHealthy(t)
		c.MustRun(t, left, "restore", "drop")
		c.MustRun(t, left, "backup", "now")
		onBoth(t, left)
		t.Logf("%s%s", c.MustRun(t, lost, "backup"), c.MustRun(t, lost, "backup", "list"))
	})
	c.MustRun(t, "n1", "backup", "off", "--yes")
}

// TestFirstBackups: a cluster that was told so at its beginning has backups by itself. They
// end when another tool is to archive.
func TestFirstBackups(t *testing.T) {
	c := clustertest.New(t, bin, "--backups")
	c.AwaitStatus(t, "n1", "backups by themselves", func(s api.Status) bool { return s.Backups != nil && s.Backups.On && s.Backups.LastFull != nil })
	c.AwaitHealthy(t)
	c.MustRun(t, "n1", "config", "set", "--yes", "postgresql.archive_command=test -f %p")
	c.AwaitStatus(t, "n1", "their end", func(s api.Status) bool { return !s.Backups.On })
	c.AwaitHealthy(t)
}
