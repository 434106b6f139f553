//go:build full

package kernel

import (
	"testing"

	"go.uber.org/goleak"
)

func TestWatchRestoresTable(t *testing.T) {
	for _, change := range []string{
		"flush ruleset", "delete table inet pgha_gate", "flush table inet pgha_gate",
		"insert rule inet pgha_gate input tcp dport 5442 accept",
	} {
		t.Run(change, func(t *testing.T) {
			before := goleak.IgnoreCurrent()
			t.Cleanup(func() { goleak.VerifyNone(t, before) }) // runs after newHost's cleanups
			h := newHost(t)
			h.open(Owner, longTTL)
			sessions := h.connectAll()
			changes := h.watch(h.install)
			nft(t, h.ns, change)
			awaitChange(t, changes)
			if s := h.state(); !s.Installed || s.Open {
				t.Errorf("state is %+v, want installed and shut", s)
			}
			h.expectAllDropped(sessions)
		})
	}
}
