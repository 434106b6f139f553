package recovery

import (
	"slices"
	"time"

	"pgha/tests/kit/testbed"
)

// ledger knows which acknowledged commits survive a state. The client commits before, between and after its times, so that a
// snapshot, the archive and a data directory all differ.
type ledger struct {
	State
	// A copy has at least the commits that were acknowledged before its time.
	snapshots [3]time.Time // in the order of State.faults
	archived  time.Time
	// broken is the end of the power cut.
	broken time.Time
	// reached is set once a step has made an unreachable repository readable.
	reached bool
}

// hasArchive reports whether the newest archived WAL survives, even if it is unreachable.
func (l ledger) hasArchive() bool {
	return l.Backups.isOffSite() || l.Backups == Local && (l.Primary.disk == everything || l.Replica.disk == everything)
}

func (l ledger) hasCopy() bool {
	return l.Primary.data != nothing || l.Replica.data != nothing || l.hasArchive()
}

// canReadArchive is false for a repository that stayed unreachable, because a recovery need not wait for it.
func (l ledger) canReadArchive() bool {
	return l.hasArchive() && (l.Backups != Unreachable || l.reached)
}

// survives reports whether the recovered cluster must have an acknowledged commit.
func (l ledger) survives(w testbed.Write) bool {
	for i, f := range []Fault{l.Primary, l.Replica} {
		if f.data == everything || f.keepsWAL && l.canReadArchive() || f.data == untilSnapshot && w.At.Before(l.snapshots[i]) {
			return true
		}
	}
	return w.Sent.After(l.broken) || l.canReadArchive() && w.At.Before(l.archived)
}

// isLossEvident is false if only snapshots remain. Nothing then shows that the cluster ran on after them.
func (l ledger) isLossEvident() bool {
	return l.canReadArchive() || slices.ContainsFunc(l.faults(), func(f Fault) bool { return f.disk == everything })
}
