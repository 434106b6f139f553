//go:build full && extended

package pairs

import (
	"strings"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
)

// TestPairs has the pairs that need no special hosts. Those with a major upgrade, a host event and the maintenance window are in
// tests/suites/major, tests/suites/hostevents and tests/suites/systemd.
func TestPairs(t *testing.T) {
	newSuite(t, installed).Try(t, []Pair{
		{Discard, Primary, KilledDaemon, Done},
		{Discard, Replica, KilledWorker, Done},
		{Discard, Primary, Restart, Done},
		{Discard, Replica, SameCommand, Done},
		{Discard, Primary, diskPressure, Done},
		{Restore, Primary, KilledDaemon, Interrupted},
		{Restore, Primary, Failover, Interrupted},
		{Restore, Primary, manualFailover, GivenUp},
		{Restore, Primary, diskPressure, GivenUp},
		{Restore, Primary, Cancel, Canceled},
		{Beside, Primary, SameCommand, Done},
		{Beside, Primary, diskPressure, GivenUp},
		{Beside, Replica, Cancel, Canceled},
		{Beside, Replica, KilledDaemon, Interrupted},
		{Table, Primary, SameCommand, Done},
		{Table, Primary, LostTerminal, Done},
		{Table, Replica, Failover, AnyEnd},
		{Reinit, Primary, KilledDaemon, Done},
		{Repair, Primary, LostTerminal, Done},
		{Repair, Replica, Restart, Done},
		{Reinit, Replica, Restart, Done},
		{rotation, Primary, Failover, Done},
		{rotation, Replica, SameCommand, Done},
		{upgrade, Replica, KilledCommand, Done}, // this command outlives its terminal
		{upgrade, Primary, KilledDaemon, Interrupted},
		{dbImport, Primary, LostTerminal, Done},
		{dbImport, Primary, KilledDaemon, Interrupted},
	})
}

func TestPairsWithExpiry(t *testing.T) {
	newSuite(t, bin, lab.OwnClocks).Try(t, []Pair{
		{Beside, Primary, expiry, Done},
		{Restore, Replica, expiry, Done},
	})
}

func TestPairsWithRemoteNode(t *testing.T) {
	s := newSuite(t, bin)
	s.Setup(t, s.JoinRemote)
	s.Try(t, []Pair{
		{Reinit, Replica, manualFailover, AnyEnd},
		{siteMove, Remote, LostTerminal, Done},
		{siteMove, Remote, KilledDaemon, Interrupted},
	})
}

func TestCheckGivesWayToRestore(t *testing.T) {
	s := newSuite(t, bin)
	for _, flags := range [][]string{{"--beside"}, nil} {
		tr := &Trial{Suite: s, Primary: s.AwaitHealthy(t).Leader}
		target := tr.markPoint(t)
		midCopy := MidCopy(RestoreWorker)
		tr.StopAt(t, clustertest.OtherDataNode(tr.Primary), func(p lab.Proc, file string) bool {
			return strings.Contains(file, "data.check/") && midCopy(p, file)
		})
		check := tr.start(t, tr.Primary, "backup", "check", "--now")
		check.await(t, "the copy of the check", tr.isHeld)
		restore := tr.start(t, tr.Primary, append([]string{"restore", "--yes", "--to", target}, flags...)...)
		if err := check.wait(t); err == nil || !strings.Contains(check.output(), "gave way to the restore") {
			t.Errorf("the check has ended with %v:\n%s", err, check.output())
		}
		tr.release()
		clustertest.Must(t, restore.wait(t))
		if flags != nil {
			s.Model.CheckCopy(t, tr.Primary)
			s.MustRun(t, tr.Primary, "restore", "drop", "--yes")
		}
	}
	s.AwaitHealthy(t)
	s.Model.Check(t, s.dataNodes()...)
}
