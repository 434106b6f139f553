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
	m := newTestManager(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	state, err := m.localCAState(0)
	must(err)
	first, err := m.clientCAs(nil)
	must(err)
	apply := func(s *cluster.CAState, certs int, trustsFirst bool) {
		t.Helper()
		must(m.ApplyCA(node.World{CA: s}))
		text, err := os.ReadFile(m.n.PKI.PostgresTrustPath())
		must(err)
		count := bytes.Count(text, []byte("-BEGIN"))
		if !bytes.HasPrefix(text, state.TrustPEM()) || count != certs || bytes.Contains(text, first[0]) != trustsFirst {
			t.Errorf("phase %s: want %d certificates, first client CA trusted = %t:\n%s", state.Phase, certs, trustsFirst, text)
		}
	}
	apply(nil, 2, true)
	for _, action := range []caAction{caStart, caSign} {
		*state, err = m.nextCAState(*state, action)
		must(err)
		apply(state, 4, true)
		m.postgresTrust = nil // a restarted daemon that cannot read etcd yet
		apply(nil, 4, true)
	}
	*state, err = m.nextCAState(*state, caDrop)
	must(err)
	apply(state, 2, false)
}
