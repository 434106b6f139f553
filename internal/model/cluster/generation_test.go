package cluster

import (
	"testing"
	"time"
)

func TestDecideStanding(t *testing.T) {
	first := GenerationRef{Number: 1}
	second := GenerationRef{Number: 2, ID: "b", At: time.Unix(100, 0)}
	laterTwin := GenerationRef{Number: 2, ID: "a", At: time.Unix(200, 0)}
	for _, c := range []struct {
		name        string
		own, sender GenerationRef
		proven      bool
		want        Standing
		believed    bool
	}{
		{"the same", second, second, false, StandingSame, true},
		{"later, with proof", first, second, true, StandingLater, true},
		{"later, without proof", first, second, false, StandingUnproven, false},
		{"earlier, even from a member", second, first, true, StandingEarlier, false},
		{"a twin that began later", second, laterTwin, true, StandingLater, true},
		{"a twin that began earlier", laterTwin, second, true, StandingEarlier, false},
		{"a node that has just joined", GenerationRef{}, second, true, StandingUnknown, true},
		{"a sender that names none", second, GenerationRef{}, true, StandingUnknown, true},
	} {
		if got := DecideStanding(c.own, c.sender, c.proven); got != c.want || got.IsBelieved() != c.believed {
			t.Errorf("%s: standing %d, believed %t", c.name, got, got.IsBelieved())
		}
	}
}
