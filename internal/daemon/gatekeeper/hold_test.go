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
		if got.doing(state); got != want {
			t.Errorf("%q is %+v", state, got)
		}
	}
}

func TestDecideDrain(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	for name, tc := range map[string]struct {
		session    drainSession
		began      time.Duration // since the hand-over began
		held       time.Duration // for how long new connections have been held; -1 = not yet
		end        bool
		wait, open int
	}{
		"idle, before the hold":                       {drainSession{age: time.Hour}, 0, -1, false, 0, 0},
		"connecting, before the hold":                 {drainSession{connecting: true}, 0, -1, false, 0, 0},
		"a short transaction, before the hold":        {drainSession{busy: true, transaction: 10 * ms}, 0, -1, false, 0, 0},
		"a long transaction has its time before":      {drainSession{busy: true, transaction: s}, 4 * s, -1, false, 1, 0},
		"it counts from when the hand-over began":     {drainSession{busy: true, transaction: time.Hour}, 4 * s, -1, false, 1, 0},
		"a long transaction that has had its time":    {drainSession{busy: true, transaction: time.Hour}, 5 * s, -1, false, 0, 1},
		"a transaction, held":                         {drainSession{busy: true, transaction: 10 * ms}, 4 * s, s, false, 1, 0},
		"a transaction that began late has its time":  {drainSession{busy: true, transaction: 2 * s}, 7 * s, s, false, 1, 0},
		"a transaction that has had its time, held":   {drainSession{busy: true, transaction: 5 * s}, 9 * s, 4 * s, false, 0, 1},
		"one that others have waited for long enough": {drainSession{busy: true, transaction: 2 * s}, 7 * s, 5 * s, false, 0, 1},
		"a pool's session between two transactions":   {drainSession{age: s}, 0, 0, true, 1, 0},
		"a session for one transaction":               {drainSession{age: 10 * ms}, 0, 0, false, 1, 0},
		"a young session of a pool":                   {drainSession{age: 500 * ms, idle: 200 * ms}, 0, 0, true, 1, 0},
		"one that has just logged in":                 {drainSession{fresh: true, age: 2 * s, idle: 900 * ms}, 0, 0, false, 1, 0},
		"one that a pool has opened ahead":            {drainSession{fresh: true, age: s, idle: s}, 0, 0, true, 1, 0},
		"connecting, held":                            {drainSession{connecting: true}, 0, 100 * ms, false, 1, 0},
		"one that never says who it is":               {drainSession{connecting: true}, 0, s, false, 0, 0},
		"an idle session over the socket stays":       {drainSession{local: true, age: time.Hour}, 0, 0, false, 0, 0},
		"a transaction over the socket is waited for": {drainSession{local: true, busy: true, transaction: s}, 0, 0, false, 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			tc.session.pid = 7
			end, wait, open := decideDrain(drainObservation{sessions: []drainSession{tc.session}, drain: 5 * s, began: tc.began, held: tc.held >= 0, holding: max(tc.held, 0)})
			if slices.Equal(end, []int{7}) != tc.end || wait != tc.wait || open != tc.open {
				t.Errorf("end %v, wait for %d, leave %d open", end, wait, open)
			}
		})
	}
}
