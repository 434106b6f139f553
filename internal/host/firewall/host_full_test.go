//go:build full

package firewall

import (
	"context"
	"strings"
	"testing"
	"time"
)

func TestPickUpEnds(t *testing.T) {
	server, client := newPair(t)
	f := newFirewall(t, server)
	apply(t, f, hostPolicy())
	ack := flood(t, client, 8080, 0x10)
	before := dropped(t, f, counterHost)
	ack()
	if got := dropped(t, f, counterHost); got != before {
		t.Errorf("%d packets in the middle of a connection were dropped at once", got-before)
	}
	nft(t, server, "", "flush set inet pgha pick_up")
	if ok, err := f.InSync(context.Background()); !ok || err != nil {
		t.Errorf("without what has run out: in sync %v, error %v", ok, err)
	}
	ack2 := flood(t, client, 8081, 0x10)
	eventually(t, "they are dropped afterwards", func() bool { ack2(); return dropped(t, f, counterHost) > before })
}

func TestLiveEnds(t *testing.T) {
	ctx := context.Background()
	server, client := newPair(t)
	echo(t, server, 22)
	f := newFirewall(t, server)
	p := hostPolicy()
	p.Live, p.LiveFor = addrs(stranger4, stranger6), 15*time.Second
	apply(t, f, p)
	reach := func(from, to string) bool {
		_, err := dial(t, client, from, to, 22, 5*time.Second)
		return err == nil
	}
	refused := func(from, to string) bool {
		_, err := dial(t, client, from, to, 22, 200*time.Millisecond)
		return timedOut(err)
	}
	conn, err := dial(t, client, stranger4, server4, 22, 30*time.Second)
	if err != nil {
		t.Fatalf("SSH of a live peer: %v", err)
	}
	if !reach(stranger6, server6) {
		t.Error("SSH of a live peer over IPv6 is refused")
	}
	if !refused(client4, server4) {
		t.Error("SSH of another is let in")
	}
	// Writing the table again does not let it in for longer, and one more peer
	// gets its own time.
	p.Live = append(p.Live, addrs(client4)...)
	apply(t, f, p)
	if !reach(client4, server4) {
		t.Error("SSH of a peer that was named later is refused")
	}
	left := nft(t, server, "", "list", "set", "inet", "pgha", "live4")
	if !strings.Contains(left, client4+" timeout 15s") || strings.Contains(left, stranger4+" timeout 15s") {
		t.Errorf("the time that is left was not kept:\n%s", left)
	}
	eventually(t, "the kernel takes them out", func() bool {
		return !strings.Contains(nft(t, server, "", "list", "set", "inet", "pgha", "live4"), "10.9.0.")
	})
	if !refused(stranger4, server4) || !refused(stranger6, server6) || !refused(client4, server4) {
		t.Error("a new session is let in afterwards")
	}
	if err := talk(conn, 30*time.Second); err != nil {
		t.Errorf("the session that was there: %v", err)
	}
	// Nobody has touched the table, and nothing is written.
	if ok, err := f.InSync(ctx); !ok || err != nil {
		t.Errorf("in sync %v, error %v", ok, err)
	}
	before := dropped(t, f, counterHost)
	apply(t, f, p)
	if dropped(t, f, counterHost) < before || !refused(stranger4, server4) {
		t.Error("applying the same policy again let them in again")
	}
}
