package etcd

import (
	"strings"
	"testing"
)

func TestDecideEtcdRestart(t *testing.T) {
	for _, tc := range []struct {
		name   string
		facts  etcdRestartFacts
		reason string // "" if allowed
	}{
		{"all voters answer", etcdRestartFacts{isVoter: true}, ""},
		{"a voter is silent", etcdRestartFacts{isVoter: true, unreachable: []string{"w"}}, "lose the quorum, because w"},
		{"a learner costs no majority", etcdRestartFacts{unreachable: []string{"w"}}, ""},
		{"another's turn", etcdRestartFacts{isVoter: true, lockHolder: "n2"}, "lock is held by n2"},
		{"a learner waits for its turn too", etcdRestartFacts{lockHolder: "n2"}, "lock is held by n2"},
	} {
		ok, reason := decideEtcdRestart(tc.facts)
		if ok != (tc.reason == "") || !strings.Contains(reason, tc.reason) {
			t.Errorf("%s: %v, %q; want %q", tc.name, ok, reason, tc.reason)
		}
	}
}
