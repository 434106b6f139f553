package gatekeeper

import (
	"slices"
	"testing"
	"time"
)

// A client that is stuck in its login holds no transaction.
func TestDrainSessionState(t *testing.T) {
	for state, want := range map[string]drainSession{
		"idle": {}, "active": {busy: true}, "idle in transaction": {busy: true}, "": {busy: true}, "starting": {connecting: true},
	} {
		var got drainSession
		if got.setState(state); got != want {
			t.Errorf("%q is %+v", state, got)
		}
	}
}

func TestDecideDrain(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	for name, tc := range map[string]struct {
		session       drainSession
		elapsed       time.Duration // since the switchover began
		heldFor       time.Duration // -1 = not held yet
		terminate     bool
		wait, overdue int
	}{
		"idle, before the hold":                       {drainSession{age: time.Hour}, 0, -1, false, 0, 0},
		"connecting, before the hold":                 {drainSession{connecting: true}, 0, -1, false, 0, 0},
		"a short transaction, before the hold":        {drainSession{busy: true, txAge: 10 * ms}, 0, -1, false, 0, 0},
		"a long transaction has its time before":      {drainSession{busy: true, txAge: s}, 4 * s, -1, false, 1, 0},
		"it counts from when the hand-over began":     {drainSession{busy: true, txAge: time.Hour}, 4 * s, -1, false, 1, 0},
		"a long transaction that has had its time":    {drainSession{busy: true, txAge: time.Hour}, 5 * s, -1, false, 0, 1},
		"a transaction, held":                         {drainSession{busy: true, txAge: 10 * ms}, 4 * s, s, false, 1, 0},
		"a transaction that began late has its time":  {drainSession{busy: true, txAge: 2 * s}, 7 * s, s, false, 1, 0},
		"a transaction that has had its time, held":   {drainSession{busy: true, txAge: 5 * s}, 9 * s, 4 * s, false, 0, 1},
		"one that others have waited for long enough": {drainSession{busy: true, txAge: 2 * s}, 7 * s, 5 * s, false, 0, 1},
		"a pool's session between two transactions":   {drainSession{age: s}, 0, 0, true, 1, 0},
		"a session for one transaction":               {drainSession{age: 10 * ms}, 0, 0, false, 1, 0},
		"a young session of a pool":                   {drainSession{age: 500 * ms, idle: 200 * ms}, 0, 0, true, 1, 0},
		"one that has just logged in":                 {drainSession{fresh: true, age: 2 * s, idle: 900 * ms}, 0, 0, false, 1, 0},
		"one that a pool has opened ahead":            {drainSession{fresh: true, age: s, idle: s}, 0, 0, true, 1, 0},
		"connecting, held":                            {drainSession{connecting: true}, 0, 100 * ms, false, 1, 0},
		"one that never says who it is":               {drainSession{connecting: true}, 0, s, false, 0, 0},
		"an idle session over the socket stays":       {drainSession{local: true, age: time.Hour}, 0, 0, false, 0, 0},
		"a transaction over the socket is waited for": {drainSession{local: true, busy: true, txAge: s}, 0, 0, false, 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			tc.session.pid = 7
			terminate, wait, overdue := decideDrain(drainObservation{sessions: []drainSession{tc.session}, drainTimeout: 5 * s,
				elapsed: tc.elapsed, held: tc.heldFor >= 0, heldFor: max(tc.heldFor, 0)})
			if slices.Equal(terminate, []int{7}) != tc.terminate || wait != tc.wait || overdue != tc.overdue {
				t.Errorf("end %v, wait for %d, leave %d open", terminate, wait, overdue)
			}
		})
	}
}

func TestDrainTerminatesSessionsThatAreNeverIdle(t *testing.T) {
	firstTx := map[int]time.Time{}
	for poll, want := range [][]int{nil, {1}} {
		start := time.Unix(int64(poll), 0)
		o := drainObservation{held: true, drainTimeout: time.Minute, sessions: []drainSession{
			{pid: 1, busy: true, age: time.Hour, txStart: start},
			{pid: 2, busy: true, age: time.Hour}, // stays in its transaction
			{pid: 3, busy: true, age: time.Hour, txStart: start, local: true},
			{pid: 4, busy: true, age: time.Hour, txStart: start, fresh: poll == 0},
			{pid: 5, busy: true, txStart: start},
		}}
		markChained(o.sessions, firstTx)
		if got, _, _ := decideDrain(o); !slices.Equal(got, want) {
			t.Errorf("poll %d: terminates %v, want %v", poll, got, want)
		}
	}
}
