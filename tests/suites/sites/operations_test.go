//go:build full && extended

package sites

import (
	"slices"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

// TestBackupsFollowMove moves the backups on the nodes' disks to another site and back, with a new CA in between.
func TestBackupsFollowMove(t *testing.T) {
	c := newPlainCluster(t)
	c.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime())
	awaitFullBackup(t, c, "n1", time.Time{}, "n1", "n2")
	inMain := markPeriod(t, c, "n1", "main")

	start := time.Now()
	moveTo(t, c, "r1")
	awaitFullBackup(t, c, "r1", start, "r1")
	inWest := markPeriod(t, c, "r1", "west")
	c.MustFail(t, "n1", []string{"member", "remove", "r1", "--yes"}, "last data node of the active site", "pgha site move")
	c.MustRun(t, "r1", "rotate", "ca", "--yes")
	requirePeriod(t, c, "r1", inMain, "main")

	awaitSettled(t, c, "r1")
	start = time.Now()
	moveTo(t, c, "n1")
	awaitFullBackup(t, c, "n1", start, "n1", "n2")
	requirePeriod(t, c, "n1", inWest, "west")
	c.AwaitHealthy(t)
}

// newPlainCluster creates a cluster with the remote replica r1. It omits the fixture, which would slow down each backup.
func newPlainCluster(t *testing.T) *clustertest.Cluster {
	t.Helper()
	c := clustertest.New(t, bin)
	c.Setup(t, func(t *testing.T) {
		c.Query(t, "n1", "CREATE TABLE period AS SELECT '' AS name")
		c.JoinSite(t, "n1", "r1", "west", 20*time.Millisecond)
	})
	return c
}

// awaitFullBackup waits for a usable full backup that began after the given time. disks is empty for an external repository.
func awaitFullBackup(t *testing.T, c *clustertest.Cluster, host string, after time.Time, disks ...string) {
	t.Helper()
	start := time.Now()
	c.AwaitStatus(t, host, "a new full backup", func(s api.Status) bool {
		b := s.Backups
		return b != nil && slices.Equal(b.Disks, disks) && b.LastFull != nil && b.LastFull.Started.After(after) &&
			len(b.Gaps) == 0 && b.Problem == "" && time.Since(b.LastFull.Ended) > time.Second
	})
	t.Logf("%s waited %s for a full backup", host, time.Since(start).Round(time.Second))
}

// markPeriod returns an archived restore target at which the table period holds name.
func markPeriod(t *testing.T, c *clustertest.Cluster, host, name string) (target string) {
	t.Helper()
	c.Query(t, host, "UPDATE period SET name = '"+name+"'")
	target = c.RestoreTarget(t, host)
	c.Query(t, host, "UPDATE period SET name = 'after "+name+"'")
	c.MustRun(t, host, "backup", "point", name)
	return target
}

// requirePeriod restores a result of markPeriod in the primary's site.
func requirePeriod(t *testing.T, c *clustertest.Cluster, primary, target, name string) {
	t.Helper()
	var side api.Beside
	start := time.Now()
	clustertest.Decode(t, c.MustRun(t, primary, "restore", "--to", target, "--beside", "--json"), &side)
	t.Logf("%s restored the period %s in %s", side.Node, name, time.Since(start).Round(time.Second))
	if c.Host(side.Node).Remote() != c.Host(primary).Remote() {
		t.Errorf("the remote node %s was chosen for the restore", side.Node)
	}
	c.CheckData(t, safety.WrongRestoredData, side.Node, "SELECT name FROM period", name, "--beside")
	c.MustRun(t, primary, "restore", "drop", "--yes")
}
