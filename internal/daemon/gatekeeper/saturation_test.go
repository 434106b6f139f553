package gatekeeper

import "testing"

func TestDecideOverload(t *testing.T) {
	for name, c := range map[string]struct {
		o    loadObservation
		want overloadAction
	}{
		"Patroni fails on an idle primary": {loadObservation{serving: true}, overloadNone},
		"Patroni copes with the load":      {loadObservation{runnable: 60, serving: true, patroniUp: true}, overloadNone},
		"Patroni is slow":                  {loadObservation{runnable: 25, serving: true}, overloadRenew},
		"Patroni starves":                  {loadObservation{runnable: 200, serving: true}, overloadHold},
		"the load falls a little":          {loadObservation{runnable: 25, serving: true, held: true}, overloadHold},
		"the load falls by half":           {loadObservation{runnable: 15, serving: true, held: true}, overloadRenew},
		"the load has ended":               {loadObservation{serving: true, held: true}, overloadNone},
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
