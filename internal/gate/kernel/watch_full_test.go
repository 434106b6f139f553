//go:build full

package kernel

import (
	"testing"

	"go.uber.org/goleak"
)

func TestWatchPutsBack(t *testing.T) {
	for _, change := range []string{
		"flush ruleset", "delete table inet pgha_gate", "flush table inet pgha_gate",
		"insert rule inet pgha_gate input tcp dport 5442 accept",
	} {
		t.Run(change, func(t *testing.T) {
			before := goleak.IgnoreCurrent()
			t.Cleanup(func() { goleak.VerifyNone(t, before) }) // after all that newHost cleans up
			h := newHost(t)
			h.open(Owner, long)
			sessions := h.connectAll()
			changes := h.watch(h.install)
			nft(t, h.ns, change)
			await(t, changes)
			if s := h.state(); !s.Installed || s.Open {
				t.Errorf("state is %+v, want installed and shut", s)
			}
			h.passesNothing(sessions)
		})
	}
}
