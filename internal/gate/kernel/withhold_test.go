//go:build integration || full

package kernel

import (
	"errors"
	"io"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/tests/kit/must"
)

func TestWithhold(t *testing.T) {
	h := newHost(t)
	h.open(Owner, longTTL)
	replies := []string{strings.Repeat("warning ", 40), "success"}
	for _, w := range h.routes {
		released, reset, other := h.connect(w), h.connect(w), h.connect(w)
		address := func(s *session) netip.AddrPort { return netip.MustParseAddrPort(s.client.LocalAddr().String()) }
		read := func(s *session, timeout time.Duration) (string, error) {
			must.Succeed(t, s.client.SetDeadline(time.Now().Add(timeout)))
			buf := make([]byte, len(strings.Join(replies, "")))
			n, err := io.ReadFull(s.client, buf)
			return string(buf[:n]), err
		}
		clients := []netip.AddrPort{address(released), address(reset)}
		for port := range uint16(10000) { // more sessions than PostgreSQL is run with
			clients = append(clients, netip.AddrPortFrom(address(reset).Addr(), port+1))
		}
		must.Succeed(t, h.k.Withhold(t.Context(), clients, 220))
		for _, s := range []*session{released, reset, other} {
			s.mustRoundTrip() // short replies pass
			for _, reply := range replies {
				_, err := io.WriteString(s.server, reply)
				must.Succeed(t, err)
			}
		}
		if _, err := read(other, waitTimeout); err != nil {
			t.Errorf("%s: another client got no reply: %v", w.name, err)
		}
		if got, err := read(released, shortTimeout); got != "" || !timedOut(err) {
			t.Errorf("%s: a withheld reply arrived: %q, %v", w.name, got, err)
		}
		must.Succeed(t, h.k.Disconnect(map[netip.AddrPort]bool{address(reset): true}))
		must.Succeed(t, h.k.Withhold(t.Context(), nil, 0))
		if got, err := read(reset, waitTimeout); got != "" || !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("%s: the disconnected client read %q, %v", w.name, got, err)
		}
		if got, err := read(released, waitTimeout); got != strings.Join(replies, "") {
			t.Errorf("%s: the released client read %q, %v", w.name, got, err)
		}
	}
}
