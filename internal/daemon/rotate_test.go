package daemon

import (
	"strings"
	"testing"
)

func TestDecideEtcdTurn(t *testing.T) {
	for _, tc := range []struct {
		name  string
		facts etcdTurnFacts
		why   string // "" = it may
	}{
		{"all voters answer", etcdTurnFacts{voter: true}, ""},
		{"a voter is silent", etcdTurnFacts{voter: true, silent: []string{"w"}}, "cost the majority, for w"},
		{"a learner costs no majority", etcdTurnFacts{silent: []string{"w"}}, ""},
		{"another's turn", etcdTurnFacts{voter: true, turn: "n2"}, "the turn of n2"},
		{"a learner waits for its turn too", etcdTurnFacts{turn: "n2"}, "the turn of n2"},
	} {
		ok, why := decideEtcdTurn(tc.facts)
		if ok != (tc.why == "") || !strings.Contains(why, tc.why) {
			t.Errorf("%s: %v, %q; want %q", tc.name, ok, why, tc.why)
		}
	}
}
