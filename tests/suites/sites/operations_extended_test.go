//go:build full && extended

package sites

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// TestSharedRepository forces a move while the first site still runs and archives to the same repository.
func TestSharedRepository(t *testing.T) {
	c := newPlainCluster(t)
	c.EnableBackups(t)
	key := c.RecoveryKeyFile(t, "n1")
	inMain := markPeriod(t, c, "n1", "main")
	cutLink(t, c)
	markPeriod(t, c, "n1", "lost")
	c.MustRun(t, "n1", "backup", "now")

	w := startWriter(t, c, "n1", "n2")
	c.AwaitCommit(t, w)
	c.MustFail(t, "r1", []string{"site", "move", "--yes", "--allow-data-loss"}, "still writing", "--take-over")
	start := time.Now()
	moveTo(t, c, "r1", "--allow-data-loss", "--take-over")
	c.CheckData(t, safety.LostCommits, "r1", "SELECT name FROM period", "after lost") // from the archive
	moved := time.Now()
	c.AwaitStatus(t, "n1", "the first site to stop", func(s api.Status) bool { return s.Gate == nil || !s.Gate.Open })
	stopped := time.Now()
	t.Logf("the first site stopped %s after the move", stopped.Sub(moved).Round(time.Second))
	awaitFullBackup(t, c, "r1", start)
	markPeriod(t, c, "r1", "west")
	for _, write := range w.Stop() {
		if write.Err == nil && write.At.After(stopped) {
			safety.SplitBrain.Fatalf(t, "the first site acknowledged a commit %s after it had stopped", write.At.Sub(stopped))
		}
	}
	for _, host := range firstSite {
		clustertest.Must(t, c.PowerOff(host))
	}
	requirePeriod(t, c, "r1", inMain, "main")

	clustertest.Must(t, c.PowerOff("r1"))
	clustertest.Must(t, c.AddHosts(clustertest.Within(t, clustertest.Timeout), "m1"))
	_, err := c.Restore(clustertest.Within(t, clustertest.Timeout), "m1", key)
	clustertest.Must(t, err)
	c.CheckData(t, safety.WrongRestoredData, "m1", "SELECT name FROM period", "after west")
	c.Query(t, "m1", "DELETE FROM period")
}

// TestDestroyedSite loses the first site with all backups.
func TestDestroyedSite(t *testing.T) {
	c := newPlainCluster(t)
	c.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime())
	cutLink(t, c)
	c.MustRun(t, "n1", "backup", "now")
	for _, host := range firstSite {
		clustertest.Must(t, c.PowerOff(host))
	}
	start := time.Now()
	moveTo(t, c, "r1", "--allow-data-loss")
	awaitFullBackup(t, c, "r1", start, "r1")
	c.MustRun(t, "r1", "backup", "check", "--now")
	for _, host := range firstSite {
		c.MustRun(t, "r1", "member", "remove", host, "--yes")
	}
	clustertest.Must(t, c.AddHosts(clustertest.Within(t, clustertest.Timeout), "r2"))
	clustertest.Must(t, c.Lab.SetRemote(0, "r2"))
	c.MustJoin(t, "r2", c.JoinToken(t, "r1", "token", "create", "--json"))
	awaitFullBackup(t, c, "r1", start, "r1", "r2")
}

// TestRestoreFromFormerSite restores in place from the disks of the site that the cluster has left.
func TestRestoreFromFormerSite(t *testing.T) {
	c := newPlainCluster(t)
	c.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime())
	awaitFullBackup(t, c, "n1", time.Time{}, "n1", "n2")
	inMain := markPeriod(t, c, "n1", "main")
	moveTo(t, c, "r1")
	awaitFullBackup(t, c, "r1", time.Time{}, "r1")
	c.MustRun(t, "r1", "restore", "--yes", "--to", inMain)
	awaitSettled(t, c, "r1")
	for _, host := range []string{"r1", "n1", "n2"} {
		c.CheckData(t, safety.WrongRestoredData, host, "SELECT name FROM period", "main", "--node", host)
	}
}

func TestOperationsWithRemoteNode(t *testing.T) {
	c := newPlainCluster(t)
	c.Step(t, "refusals", func(t *testing.T, _ *testbed.Writer) {
		c.MustFail(t, "n1", []string{"switchover", "r1", "--yes"}, "pgha site move")
		c.MustFail(t, "n1", []string{"switchover", "r1", "--yes", "--at", time.Now().Add(time.Hour).Format(time.RFC3339)}, "pgha site move")
		c.MustFail(t, "r1", []string{"drill", "--yes"}, "outside the active site")
	})
	c.Scenario(t, "restore in place", func(t *testing.T) {
		defer c.EnableBackups(t)()
		c.MustRun(t, "r1", "restore", "--yes", "--to", markPeriod(t, c, "n1", "main"))
		awaitSettled(t, c, "n1")
		c.CheckData(t, safety.WrongRestoredData, "r1", "SELECT name FROM period", "main", "--node", "r1")
	})
	for name, commands := range map[string][]string{
		"maintenance": {"maintenance enter r1", "maintenance enter witness", "maintenance leave r1", "maintenance leave witness"},
		"passwords":   {"rotate passwords"},
		"restart":     {"restart --rolling"},
		"drill":       {"drill"},
	} {
		c.Step(t, name, func(t *testing.T, _ *testbed.Writer) {
			replica := clustertest.OtherDataNode(c.AwaitHealthy(t).Leader)
			for _, command := range commands {
				c.MustRun(t, replica, strings.Fields(command+" --yes")...)
			}
			if c.AwaitHealthy(t).Leader == "r1" {
				t.Fatal("the remote node became the primary")
			}
		})
	}
}
