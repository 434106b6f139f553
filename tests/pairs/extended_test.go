//go:build full && extended

package pairs

import (
	"testing"

	"pgha/tests/lab"
)

// TestPairs has the pairs that need no special hosts. Those with a major upgrade, a host event and the maintenance window are in
// tests/major, tests/hostevents and tests/systemd.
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
		{Beside, Replica, KilledDaemon, Interrupted},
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
