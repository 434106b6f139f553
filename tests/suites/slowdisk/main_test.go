//go:build full && extended

// Package slowdisk tests clusters on cloud disks: slow work must finish, and stuck work must be noticed.
package slowdisk

import (
	"fmt"
	"os"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// bin is the binary under test: PGHA_BIN, or a fresh build.
var bin string

func TestMain(m *testing.M) {
	lab.MaybeInit()
	os.Exit(clustertest.Main(m, &bin))
}

// newCluster creates a healthy cluster on cloud disks that have no limits yet.
func newCluster(t *testing.T, initArgs ...string) *clustertest.Cluster {
	t.Helper()
	c := clustertest.NewEmpty(t, bin, lab.CloudDisks)
	c.Setup(t, func(t *testing.T) { c.Create(t, initArgs...) })
	return c
}

func limit(c *clustertest.Cluster, limits lab.DiskLimits, hosts ...string) {
	for _, name := range hosts {
		c.Host(name).LimitDisk(limits)
	}
}

// loadPages creates the table pages, in which dirtyPages can change so many megabytes, and writes it to the disks of both nodes.
func loadPages(t *testing.T, c *clustertest.Cluster, megabytes int) {
	t.Helper()
	for _, sql := range testbed.CreatePages(2 * megabytes) {
		c.Query(t, "n1", sql)
	}
	c.Query(t, "n1", "CHECKPOINT")
	end := c.Query(t, "n1", "SELECT pg_current_wal_flush_lsn()")
	replayed := fmt.Sprintf("SELECT NOT pg_is_in_recovery() OR pg_last_wal_replay_lsn() >= '%s'", end)
	for _, node := range []string{"n1", "n2"} {
		clustertest.Must(t, testbed.Until(clustertest.Within(t, clustertest.Timeout), "the table on "+node, func() error {
			if c.Query(t, node, replayed, "--node", node) != "t" {
				return fmt.Errorf("replay is before %s", end)
			}
			return nil
		}))
		c.Query(t, node, "CHECKPOINT", "--node", node)
		clustertest.Must(t, c.Host(node).Sync())
	}
}

// dirtyPages leaves 128 requests a megabyte to the next checkpoint. What exceeds shared_buffers is left to the kernel's writeback.
func dirtyPages(t *testing.T, c *clustertest.Cluster, megabytes int) {
	t.Helper()
	c.Query(t, "n1", testbed.DirtyPages(megabytes))
}

// sumOfPages returns a checksum of a node's own copy of the table.
func sumOfPages(t *testing.T, c *clustertest.Cluster, node string) string {
	t.Helper()
	return c.Query(t, node, testbed.SumOfPages, "--node", node)
}
