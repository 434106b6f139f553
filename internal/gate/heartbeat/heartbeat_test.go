package heartbeat

import (
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"time"

	"pgha/internal/gate"
)

type fakeClock struct{ at gate.Instant }

func (c *fakeClock) Now() gate.Instant { return c.at }

// The previous secret is valid only temporarily, and an unset secret never is.
func TestPreviousSecretExpires(t *testing.T) {
	n2, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = n2.Close() }()
	from := n2.LocalAddr().(*net.UDPAddr).AddrPort()
	clock := &fakeClock{gate.Instant{Mono: time.Hour}}
	h := New(Config{Log: slog.New(slog.DiscardHandler), Clock: clock})
	setup := func(secret string) {
		s := Membership{Self: "w", Listen: netip.MustParseAddrPort("127.0.0.1:0"),
			Secret: []byte(secret), Members: []Member{{Name: "n2", Addr: from}}}
		if err := h.SetMembership(s); err != nil {
			t.Fatal(err)
		}
	}
	answersWithin := func(secret string, timeout time.Duration) bool {
		p, err := signPacket(DeriveKey([]byte(secret), "n2"), "n2", message{ID: 1})
		if err != nil {
			t.Fatal(err)
		}
		h.handlePacket(p, from)
		_ = n2.SetReadDeadline(time.Now().Add(timeout))
		_, err = n2.Read(make([]byte, maxPacketSize))
		return err == nil
	}
	answers := func(secret string) bool { return answersWithin(secret, time.Minute) }
	// handlePacket sends any reply before returning, so a short timeout is enough.
	ignores := func(secret string) bool { return !answersWithin(secret, 100*ms) }
	setup("old")
	defer func() { _ = h.conn.Close() }()
	if !answers("old") || !ignores("") {
		t.Error("a first secret is not the only one")
	}
	setup("new")
	setup("new") // as when a member has joined
	if !answers("new") || !answers("old") || !ignores("") {
		t.Error("right after a renewal not both secrets are good")
	}
	clock.at = clock.at.Add(previousSecretTTL)
	if !answers("new") || !ignores("old") {
		t.Error("the former secret stays good")
	}
}
