//go:build full && extended

package pairs

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/tests/kit/clustertest"
)

var (
	diskPressure   = Disturbance{Name: "disk pressure", Cause: fillDisk, DeletesBackups: true}
	expiry         = Disturbance{Name: "expiry", Cause: skipTwoDays, Verify: verifyExpiry, DeletesBackups: true}
	manualFailover = Disturbance{Name: "manual failover", Cause: failOverManually, DiscardsCommits: true}
)

// guardPeriod covers several rounds of the disk guard, which gives no sign when it decides to delete nothing.
const guardPeriod = 30 * time.Second

// fillDisk takes a little of the reserve on the worker's disk, so that giving up a scratch copy would end the emergency.
func fillDisk(t *testing.T, tr *Trial) {
	space := diskuse.Measure(tr.Host(tr.Worker).Path(libDir))
	tr.shell(t, tr.Worker, fmt.Sprintf("fallocate -l %d %s/ballast", space.Free-space.Reserve()+4<<20, libDir))
	if !slices.Equal(tr.Want, Done) {
		tr.AwaitEnd(t)
	}
	filled := time.Now()
	clustertest.AwaitTrue(t, "several rounds of the disk guard", func() bool {
		requireNeededBackup(t, tr)
		return time.Since(filled) > guardPeriod
	})
	tr.shell(t, tr.Worker, "rm "+libDir+"/ballast")
}

func requireNeededBackup(t *testing.T, tr *Trial) {
	t.Helper()
	if tr.neededBackup != "" && !slices.Contains(tr.listBackups(t, tr.Worker), tr.neededBackup) {
		t.Fatalf("%s has deleted the backup %s, which the operation needs", tr.Worker, tr.neededBackup)
	}
}

// skipTwoDays makes a scheduled backup due, after which the operation's backup is beyond the retention.
func skipTwoDays(t *testing.T, tr *Trial) {
	s, err := tr.Status(t.Context(), tr.Primary)
	clustertest.Must(t, err)
	offset := time.Until(s.At).Round(time.Hour) + 48*time.Hour
	for _, host := range hosts {
		clustertest.Must(t, tr.Host(host).SetClock(offset))
	}
	tr.AwaitNewBackups(t)
	// The expiry ends each backup, so it is over when another backup is admitted.
	clustertest.AwaitTrue(t, "another backup", func() bool { return tr.ExitCode(t, tr.Primary, "backup", "now") == 0 })
	requireNeededBackup(t, tr)
	tr.awaitRunning(t)
	for node := range tr.newestBackup {
		tr.newestBackup[node] = slices.Max(tr.listBackups(t, node))
	}
}

// verifyExpiry proves that only the operation has kept its backup.
func verifyExpiry(t *testing.T, tr *Trial) {
	tr.AwaitHealthy(t)
	tr.awaitIdle(t)
	clustertest.AwaitTrue(t, "the expiry of "+tr.neededBackup, func() bool {
		return tr.ExitCode(t, tr.Primary, "backup", "now") == 0 && !slices.Contains(tr.listBackups(t, tr.Worker), tr.neededBackup)
	})
}

// failOverManually loses the primary while the replica is not in sync, so that only the operator can promote it.
func failOverManually(t *testing.T, tr *Trial) {
	signalReceiver(t, tr, tr.Replica, syscall.SIGSTOP)
	tr.Query(t, tr.Primary, "SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE application_name = '"+tr.Replica+"'")
	tr.Query(t, tr.Primary, "CREATE TABLE lost (); DROP TABLE lost") // returns when commits no longer wait for the replica
	tr.forgetCommandOn(tr.Primary)
	clustertest.Must(t, tr.PowerOff(tr.Primary))
	signalReceiver(t, tr, tr.Replica, syscall.SIGCONT)
	tr.AwaitStatus(t, tr.Replica, "no primary", func(s api.Status) bool { return s.Health == api.NoLeader && s.Leader == "" })
	tr.MustRun(t, tr.Replica, "failover", "--yes", "--allow-data-loss")
	tr.AwaitGivingWay(t)
	tr.AwaitPromotion(t)
	clustertest.Must(t, tr.PowerOn(t.Context(), tr.Primary))
}
