package recovery

import (
	"testing"
	"time"

	"pgha/tests/kit/must"
	"pgha/tests/kit/testbed"
)

func TestLedger(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	for _, tc := range []struct {
		state string
		// One commit before each of: the primary's snapshot, the replica's, the archived WAL, the faults, the end.
		survivors        string
		hasCopy, evident bool
	}{
		{"lost-unmounted-lost-absent", "yyyyy", true, true},
		{"nodata-lost-lost-local-strict", "yyy-y", true, true},
		{"reverted-lost-lost-offsite", "yyy-y", true, true},
		{"reverted-lost-off-unreachable", "y---y", true, true},
		{"reverted-reverted-lost-local", "yy--y", true, false},
		{"nobase-behind-intact-local", "yyyyy", true, true},
		{"nobase-behind-intact-absent", "yy--y", true, true},
		{"nowal-behind-intact-local", "yyy-y", true, true},
		{"lost-lost-intact-local", "----y", false, true},
	} {
		states, err := ParseStates(tc.state)
		must.Succeed(t, err)
		l := ledger{State: states[0], snapshots: [3]time.Time{at(2), at(4)}, archived: at(6), broken: at(8)}
		for i, want := range tc.survivors {
			committed := at(int64(2*i + 1))
			if got := l.survives(testbed.Write{Sent: committed, At: committed}); got != (want == 'y') {
				t.Errorf("%s: commit %d survives: %t", tc.state, i, got)
			}
		}
		if l.hasCopy() != tc.hasCopy || l.isLossEvident() != tc.evident {
			t.Errorf("%s: has a copy: %t; a loss is evident: %t", tc.state, l.hasCopy(), l.isLossEvident())
		}
	}
}
