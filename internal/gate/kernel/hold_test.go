//go:build integration || full

package kernel

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"
)

// TestHold has sessions go on and new ones wait, until it is over.
func TestHold(t *testing.T) {
	h := newHost(t)
	h.open(Owner, long)
	sessions := h.connectAll()
	must(t, h.k.Hold(t.Context(), long))
	for _, s := range sessions {
		s.mustTalk()
	}
	dial := func(w way, d time.Duration) (err error) {
		inNS(t, w.from, func() error {
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			var c net.Conn
			var dialer net.Dialer
			if c, err = dialer.DialContext(ctx, "tcp", net.JoinHostPort(w.addr, "5442")); err == nil {
				return c.Close()
			}
			return nil
		})
		return err
	}
	for _, w := range h.ways {
		if err := dial(w, moment); err == nil {
			t.Errorf("%s: a new connection came through while they were held", w.name)
		}
	}
	if s := h.state(); !s.Open || !s.Installed {
		t.Errorf("the gate is %+v, want it open as before", s)
	}
	must(t, h.k.LetGo(t.Context()))
	must(t, h.k.LetGo(t.Context()))
	h.connectAll()

	must(t, h.k.Hold(t.Context(), moment))
	for _, w := range h.ways {
		if err := dial(w, patience); err != nil {
			t.Errorf("%s: held for longer than it was asked for: %v", w.name, err)
		}
	}
}

func TestClients(t *testing.T) {
	h := newHost(t)
	h.open(Owner, long)
	want := map[netip.AddrPort]bool{}
	for _, s := range h.connectAll() {
		a := netip.MustParseAddrPort(s.client.LocalAddr().String())
		want[netip.AddrPortFrom(a.Addr().Unmap(), a.Port())] = true
	}
	got, err := h.k.Clients(t.Context())
	must(t, err)
	if len(got) != len(want) {
		t.Errorf("found %v, want %v", got, want)
	}
	for _, a := range got {
		if !want[a] {
			t.Errorf("%s is no client: want %v", a, want)
		}
	}
	gone := h.connectAll()
	for _, s := range gone {
		must(t, s.client.Close())
	}
	eventually(t, "closed ones are no clients", func() bool { // their ends have to arrive
		got, err = h.k.Clients(t.Context())
		must(t, err)
		return len(got) == len(want)
	})
}
