package floating

import (
	"testing"
	"time"

	"pgha/internal/gate"
)

func TestDecideFloating(t *testing.T) {
	own := func(state gate.State, held time.Duration) gate.Status {
		return gate.Status{Owner: "n1", Self: true, State: state, Held: held}
	}
	for name, c := range map[string]struct {
		status               gate.Status
		lifetime             time.Duration
		outOfService, remove bool
	}{
		"open":                   {status: own(gate.Open, 2100*time.Millisecond), lifetime: 4 * time.Second},
		"promoting":              {status: own(gate.Promoting, time.Millisecond), lifetime: 2 * time.Second},
		"extended for a restart": {status: own(gate.Open, 12*time.Second), lifetime: 13 * time.Second},
		"expired":                {status: own(gate.Open, 0)},
		"released":               {status: own(gate.Closed, time.Second)},
		"just started":           {},
		"another owner":          {status: gate.Status{Owner: "n2", State: gate.Promoting}, remove: true},
		"out of service":         {status: own(gate.Open, time.Second), outOfService: true, remove: true},
	} {
		if lifetime, remove := decideFloating("n1", c.status, c.outOfService); lifetime != c.lifetime || remove != c.remove {
			t.Errorf("%s: got %s, %t; want %s, %t", name, lifetime, remove, c.lifetime, c.remove)
		}
	}
}
