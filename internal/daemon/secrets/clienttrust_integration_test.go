//go:build integration || full

package secrets

import (
	"bytes"
	"os"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func TestPostgresTrustFollowsRotation(t *testing.T) {
	n := opened(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	state, err := n.ownCAState(0)
	must(err)
	first, err := n.clientCAs(nil)
	must(err)
	follow := func(s *cluster.CAState, certs int, trustsFirst bool) {
		t.Helper()
		must(n.FollowCA(node.World{CA: s}))
		text, err := os.ReadFile(n.PKI.PostgresTrustPath())
		must(err)
		count := bytes.Count(text, []byte("-BEGIN"))
		if !bytes.HasPrefix(text, state.Trust()) || count != certs || bytes.Contains(text, first[0]) != trustsFirst {
			t.Errorf("phase %s: want %d certificates, first client CA trusted = %t:\n%s", state.Phase, certs, trustsFirst, text)
		}
	}
	follow(nil, 2, true)
	for _, plan := range []caPlan{caStart, caSign} {
		*state, err = n.nextCAState(*state, plan)
		must(err)
		follow(state, 4, true)
		n.postgresTrust = nil // a restarted daemon that cannot read etcd yet
		follow(nil, 4, true)
	}
	*state, err = n.nextCAState(*state, caDrop)
	must(err)
	follow(state, 2, false)
}
