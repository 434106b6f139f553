//go:build full && extended

package upgrade

import (
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// TestLocalBackupsOfRelease restores a time before the upgrade, which only the release's backups and WAL can provide.
func TestLocalBackupsOfRelease(t *testing.T) {
	u := newReleasedCluster(t, latestRelease, clustertest.TolerantProfile)
	u.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime())
	u.AwaitRestorable(t, "n1")
	sales, target := u.loseSales(t)
	u.upgradeUnderWrites(t)

	u.checkSalesBeside(t, sales, target)
	u.MustRun(t, "n1", "restore", "--yes", "--to", target)
	u.AwaitHealthy(t)
	for _, node := range []string{"n1", "n2"} {
		u.CheckSales(t, safety.WrongRestoredData, node, sales, "--node", node)
	}
}

// TestOffSiteBackupsOfRelease loses all hosts after the upgrade. The restore has the release's recovery key and base backup, and
// replays the WAL that both versions have archived.
func TestOffSiteBackupsOfRelease(t *testing.T) {
	u := newReleasedCluster(t, latestRelease, clustertest.TolerantProfile)
	sales := u.LoadSales(t)
	repository := clustertest.RepositoryDir(t)
	u.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime(), "file://"+repository)
	u.AwaitRestorable(t, "n1")
	key := u.RecoveryKeyFile(t, "n1")
	upgradeBegan := time.Now()
	u.upgradeUnderWrites(t)
	u.MustRun(t, "n1", "backup", "point", "upgraded") // returns when the WAL is archived
	var backups []api.Backup
	clustertest.Decode(t, u.MustRun(t, "n1", "backup", "list", "--json"), &backups)
	for _, backup := range backups {
		if backup.Started.After(upgradeBegan) {
			t.Fatalf("the restore would not use the release's backup, but %+v", backup)
		}
	}

	for _, host := range []string{"n2", "n1", "witness"} {
		clustertest.Must(t, u.PowerOff(host))
	}
	clustertest.BackdateRepository(t, repository)
	clustertest.Must(t, u.AddHosts(timeoutContext(t, waitTimeout), "m1"))
	u.install(t, "m1", bin)
	_, err := u.Restore(timeoutContext(t, waitTimeout), "m1", key)
	clustertest.Must(t, err)
	u.CheckSales(t, safety.WrongRestoredData, "m1", sales)
	lost, err := u.LostCommits(timeoutContext(t, waitTimeout), "m1", u.Writes)
	clustertest.Must(t, err)
	if len(lost) > 0 {
		safety.WrongRestoredData.Errorf(t, "%d commits from the time of the upgrade are missing", len(lost))
	}
}

func (u *upgradeSuite) upgradeUnderWrites(t *testing.T) {
	t.Helper()
	u.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		u.upgradeAllNodes(t)
		u.RequireNoClientErrors(t, w)
	})
}
