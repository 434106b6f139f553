//go:build full

package firewall

import (
	"context"
	"strings"
	"testing"
	"time"

	"pgha/tests/kit/wait"
)

func TestConntrackPickupExpires(t *testing.T) {
	server, client := newVethPair(t)
	f := newFirewall(t, server)
	mustApply(t, f, hostPolicy())
	ack := newSegmentSender(t, client, 8080, 0x10)
	before := droppedPackets(t, f, counterHost)
	ack()
	if got := droppedPackets(t, f, counterHost); got != before {
		t.Errorf("%d packets in the middle of a connection were dropped at once", got-before)
	}
	nft(t, server, "", "flush set inet pgha pick_up")
	if ok, err := f.InSync(context.Background()); !ok || err != nil {
		t.Errorf("without what has run out: in sync %v, error %v", ok, err)
	}
	ack2 := newSegmentSender(t, client, 8081, 0x10)
	wait.Until(t, "they are dropped afterwards", func() bool { ack2(); return droppedPackets(t, f, counterHost) > before })
}

func TestSSHPeerAccessExpires(t *testing.T) {
	ctx := context.Background()
	server, client := newVethPair(t)
	startEchoServer(t, server, 22)
	f := newFirewall(t, server)
	p := hostPolicy()
	p.Live, p.LiveFor = addrs(outsider4, outsider6), 15*time.Second
	mustApply(t, f, p)
	reach := func(from, to string) bool {
		_, err := dial(t, client, from, to, 22, 5*time.Second)
		return err == nil
	}
	refused := func(from, to string) bool {
		_, err := dial(t, client, from, to, 22, 200*time.Millisecond)
		return isTimeout(err)
	}
	conn, err := dial(t, client, outsider4, server4, 22, 30*time.Second)
	if err != nil {
		t.Fatalf("SSH of a live peer: %v", err)
	}
	if !reach(outsider6, server6) {
		t.Error("SSH of a live peer over IPv6 is refused")
	}
	if !refused(client4, server4) {
		t.Error("SSH of another is let in")
	}
	// Rewriting the table does not extend access, and a new peer gets its own timeout.
	p.Live = append(p.Live, addrs(client4)...)
	mustApply(t, f, p)
	if !reach(client4, server4) {
		t.Error("SSH of a peer that was named later is refused")
	}
	listing := nft(t, server, "", "list", "set", "inet", "pgha", "live4")
	if !strings.Contains(listing, client4+" timeout 15s") || strings.Contains(listing, outsider4+" timeout 15s") {
		t.Errorf("the time that is left was not kept:\n%s", listing)
	}
	wait.Until(t, "the kernel takes them out", func() bool {
		return !strings.Contains(nft(t, server, "", "list", "set", "inet", "pgha", "live4"), "10.9.0.")
	})
	if !refused(outsider4, server4) || !refused(outsider6, server6) || !refused(client4, server4) {
		t.Error("a new session is let in afterwards")
	}
	if err := roundTrip(conn, 30*time.Second); err != nil {
		t.Errorf("the session that was there: %v", err)
	}
	// Expiry is not drift and causes no rewrite.
	if ok, err := f.InSync(ctx); !ok || err != nil {
		t.Errorf("in sync %v, error %v", ok, err)
	}
	before := droppedPackets(t, f, counterHost)
	mustApply(t, f, p)
	if droppedPackets(t, f, counterHost) < before || !refused(outsider4, server4) {
		t.Error("applying the same policy again let them in again")
	}
}
