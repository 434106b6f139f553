package gatekeeper

import "testing"

func TestDecideOverload(t *testing.T) {
	for name, c := range map[string]struct {
		o    loadObservation
		want overloadAction
	}{
		"Patroni fails on an idle primary": {loadObservation{admitsWriters: true}, overloadNone},
		"Patroni copes with the load":      {loadObservation{runnable: 60, admitsWriters: true, patroniUp: true}, overloadNone},
		"Patroni is slow":                  {loadObservation{runnable: 25, admitsWriters: true}, overloadRenew},
		"Patroni starves":                  {loadObservation{runnable: 200, admitsWriters: true}, overloadHold},
		"the load falls a little":          {loadObservation{runnable: 25, admitsWriters: true, held: true}, overloadHold},
		"the load falls by half":           {loadObservation{runnable: 15, admitsWriters: true, held: true}, overloadRenew},
		"the load has ended":               {loadObservation{admitsWriters: true, held: true}, overloadNone},
		"another node has taken over":      {loadObservation{runnable: 200, held: true}, overloadNone},
		"a busy replica":                   {loadObservation{runnable: 200}, overloadNone},
		"a busy replica must take over":    {loadObservation{runnable: 200, primaryLost: true}, overloadTerminateReaders},
		"an idle replica must take over":   {loadObservation{runnable: 1, primaryLost: true}, overloadNone},
	} {
		if got := decideOverload(c.o); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
