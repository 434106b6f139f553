//go:build integration || full

package core

import (
	"os"
	"testing"

	"pgha/api"
	"pgha/lab"
	"pgha/lab/testbed"
	"pgha/tests/safety"
	"pgha/tests/undertest"
)

// bin is the program under test.
var bin string

func TestMain(m *testing.M) {
	lab.MaybeInit()
	os.Exit(undertest.Main(m, &bin))
}

type cluster struct {
	*undertest.Cluster
	sales string // checksum
}

func TestCore(t *testing.T) {
	c := &cluster{Cluster: undertest.Three(t, bin, undertest.TolerantProfile)}
	c.Setup(t, func(t *testing.T) { c.sales = c.LoadSales(t) })
	c.Scenario(t, "install", c.checkInstallation)
	c.Step(t, "switchover", c.switchOverAndBack)
	c.Scenario(t, "backup and restore", c.backUpAndRestore) // last: its repository is deleted when it ends
}

// checkInstallation verifies the result of init and two joins: three voters, synchronous replication,
// and both client ports on both data nodes, with verified TLS.
func (c *cluster) checkInstallation(t *testing.T) {
	s := c.Healthy(t)
	if len(s.Members) != 3 || !s.Survives || s.Promise.Mode != "sync" {
		t.Errorf("want three members and synchronous replication, got %+v", s)
	}
	for _, host := range []string{"n1", "n2"} {
		ctx, id := undertest.Within(t, undertest.Wait), c.NextID()
		_, err := c.Session(t, host, 5432).Exec(ctx, "INSERT INTO t (id) VALUES ($1)", id)
		undertest.Must(t, err)
		replica := c.Reader(t, host)
		undertest.Must(t, testbed.Until(ctx, "the row on the replica", func() error {
			return replica.QueryRow(ctx, "SELECT FROM t WHERE id = $1", id).Scan()
		}))
	}
}

func (c *cluster) switchOverAndBack(t *testing.T, w *testbed.Writer) {
	for range 2 {
		next := undertest.Other(c.Healthy(t).Leader)
		c.Do(t, "n1", "switchover", next)
		c.Await(t, "n1", next+" to be the primary", func(s api.Status) bool { return s.Leader == next })
		c.GoesOn(t, w)
		c.CheckSales(t, safety.LostCommits, next, c.sales)
	}
}

// backUpAndRestore recovers deleted rows by PITR, first beside the database and then in place.
// The rows are newer than the backup, so both restores need the WAL archive.
func (c *cluster) backUpAndRestore(t *testing.T) {
	c.BacksUp(t)
	c.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) { c.sales = c.LoadSales(t) })
	target := c.RestoreTarget(t, "n1")
	c.Query(t, "n1", "DELETE FROM sales WHERE id % 2 = 0")

	var beside api.Beside
	undertest.Decode(t, c.Do(t, "n1", "restore", "--to", target, "--beside", "--json"), &beside)
	c.CheckSales(t, safety.WrongRestoredData, beside.Node, c.sales, "--beside")
	c.Do(t, "n1", "restore", "drop")

	c.Healthy(t)
	c.Do(t, "n1", "restore", "--to", target, "--yes")
	c.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) {
		for _, host := range []string{"n1", "n2"} {
			c.CheckSales(t, safety.WrongRestoredData, host, c.sales, "--node", host)
		}
	})
}
