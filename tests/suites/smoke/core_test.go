//go:build integration || full

package smoke

import (
	"os"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// bin is the program under test.
var bin string

func TestMain(m *testing.M) {
	lab.MaybeInit()
	os.Exit(clustertest.Main(m, &bin))
}

type cluster struct {
	*clustertest.Cluster
}

func TestCore(t *testing.T) {
	c := &cluster{Cluster: clustertest.NewEmpty(t, bin)}
	c.Setup(t, func(t *testing.T) { c.CreateWithFixture(t, clustertest.TolerantProfile) })
	c.Scenario(t, "install", c.checkInstallation)
	c.Scenario(t, "commands that enter the databases", c.enterDatabases)
	c.Step(t, "re-clone", c.cloneReplica)
	c.Step(t, "switchover", c.switchOverAndBack)
	c.Scenario(t, "backup and restore", c.backUpAndRestore) // last: its repository is deleted when it ends
}

// checkInstallation verifies the result of init and two joins: three voters, synchronous replication,
// and both client ports on both data nodes, with verified TLS.
func (c *cluster) checkInstallation(t *testing.T) {
	s := c.AwaitHealthy(t)
	if len(s.Members) != 3 || !s.Survives || s.Promise.Mode != "sync" {
		t.Errorf("want three members and synchronous replication, got %+v", s)
	}
	for _, host := range []string{"n1", "n2"} {
		ctx, id := clustertest.Within(t, clustertest.Timeout), c.NextID()
		_, err := c.Session(t, host, 5432).Exec(ctx, "INSERT INTO t (id) VALUES ($1)", id)
		clustertest.Must(t, err)
		replica := c.ReplicaSession(t, host)
		clustertest.Must(t, testbed.Until(ctx, "the row on the replica", func() error {
			return replica.QueryRow(ctx, "SELECT FROM t WHERE id = $1", id).Scan()
		}))
	}
}

// enterDatabases runs the commands that read users' databases. The fixture's traps record if one does so as the superuser.
func (c *cluster) enterDatabases(t *testing.T) {
	primary := c.AwaitHealthy(t).Leader
	c.Fixture.Exec(t, "UPDATE pg_collation SET collversion = '1' WHERE collname = 'english'")
	c.MustRun(t, primary, "collation", "reindex", "--yes", c.Fixture.Database())
	if c.Fixture.Exec(t, "SELECT collversion FROM pg_collation WHERE collname = 'english'") == "1" {
		t.Error("the collation of the traps was not repaired")
	}
	c.MustRun(t, primary, "user", "create", "--db", c.Fixture.Database(), "visitor")
	for _, command := range []string{"collation", "db list", "user list", "top --once", "user drop --yes visitor"} {
		c.MustRun(t, primary, strings.Fields(command)...)
	}
	c.MustFail(t, primary, []string{"db", "extension", "add", "--schema", "traps", c.Fixture.Database(), "pgstattuple"}, "users own")
	c.MustRun(t, primary, "db", "extension", "add", c.Fixture.Database(), "pgstattuple")
	c.MustRun(t, primary, "db", "extension", "list")
	c.MustRun(t, primary, "db", "extension", "drop", "--yes", c.Fixture.Database(), "pgstattuple")
	c.ExitCode(t, primary, "doctor") // it has warnings about the fixture
	c.Fixture.Check(t, safety.LostCommits, primary)
}

func (c *cluster) cloneReplica(t *testing.T, _ *testbed.Writer) {
	replica := clustertest.OtherDataNode(c.AwaitHealthy(t).Leader)
	c.MustRun(t, "n1", "reinit", "--yes", "--discard", replica)
	c.AwaitHealthy(t)
	c.Fixture.Check(t, safety.LostCommits, replica, "--node", replica)
}

func (c *cluster) switchOverAndBack(t *testing.T, w *testbed.Writer) {
	for range 2 {
		next := clustertest.OtherDataNode(c.AwaitHealthy(t).Leader)
		c.MustRun(t, "n1", "switchover", next)
		c.AwaitStatus(t, "n1", next+" to be the primary", func(s api.Status) bool { return s.Leader == next })
		c.AwaitCommit(t, w)
		c.Fixture.Check(t, safety.LostCommits, next)
	}
}

// backUpAndRestore recovers deleted rows by PITR, first in a side instance and then in place. The rows are newer than the backup,
// so both restores need the WAL archive.
func (c *cluster) backUpAndRestore(t *testing.T) {
	c.EnableBackups(t)
	c.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) { c.Fixture.AddOrders(t) })
	target := c.RestoreTarget(t, "n1")
	c.Fixture.Exec(t, "DELETE FROM orders WHERE id % 2 = 0; SELECT lo_unlink(contract) FROM contracts; ROLLBACK PREPARED 'payment'")

	var side api.Beside
	clustertest.Decode(t, c.MustRun(t, "n1", "restore", "--to", target, "--beside", "--json"), &side)
	c.Fixture.Check(t, safety.WrongRestoredData, side.Node, "--beside")
	c.MustRun(t, "n1", "restore", "drop")

	c.AwaitHealthy(t)
	c.MustRun(t, "n1", "restore", "--to", target, "--yes")
	c.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) {
		for _, host := range []string{"n1", "n2"} {
			c.Fixture.Check(t, safety.WrongRestoredData, host, "--node", host)
		}
	})
}
