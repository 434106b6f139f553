//go:build integration || full

package kernel

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestHoldDelaysOnlyNewConnections(t *testing.T) {
	h := newHost(t)
	h.open(Owner, longTTL)
	sessions := h.connectAll()
	must.Succeed(t, h.k.HoldConnections(t.Context(), longTTL))
	for _, s := range sessions {
		s.mustRoundTrip()
	}
	dial := func(w route, d time.Duration) (err error) {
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
	for _, w := range h.routes {
		if err := dial(w, shortTimeout); err == nil {
			t.Errorf("%s: a new connection came through while they were held", w.name)
		}
	}
	if s := h.state(); !s.Open || !s.Installed {
		t.Errorf("the gate is %+v, want it open as before", s)
	}
	must.Succeed(t, h.k.ReleaseConnections(t.Context()))
	must.Succeed(t, h.k.ReleaseConnections(t.Context()))
	h.connectAll()

	must.Succeed(t, h.k.HoldConnections(t.Context(), shortTimeout))
	for _, w := range h.routes {
		if err := dial(w, waitTimeout); err != nil {
			t.Errorf("%s: held for longer than it was asked for: %v", w.name, err)
		}
	}
}

func TestClientsListsOpenConnections(t *testing.T) {
	h := newHost(t)
	h.open(Owner, longTTL)
	want := map[netip.AddrPort]bool{}
	for _, s := range h.connectAll() {
		a := netip.MustParseAddrPort(s.client.LocalAddr().String())
		want[netip.AddrPortFrom(a.Addr().Unmap(), a.Port())] = true
	}
	got, err := h.k.Clients(t.Context())
	must.Succeed(t, err)
	if len(got) != len(want) {
		t.Errorf("found %v, want %v", got, want)
	}
	for _, a := range got {
		if !want[a] {
			t.Errorf("%s is no client: want %v", a, want)
		}
	}
	closed := h.connectAll()
	for _, s := range closed {
		must.Succeed(t, s.client.Close())
	}
	wait.Until(t, "closed ones are no clients", func() bool { // the FINs must arrive first
		got, err = h.k.Clients(t.Context())
		must.Succeed(t, err)
		return len(got) == len(want)
	})
}
