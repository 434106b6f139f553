//go:build full

package firewall

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"
)

func TestJoinPortIsRateLimited(t *testing.T) {
	server, client := newPair(t)
	f := newFirewall(t, server)
	p := testPolicies()["members"]
	p.JoinOpen = true
	apply(t, f, p)
	send := flood(t, client, 8432, flagSYN)
	eventually(t, "new connections over the limit are dropped", func() bool {
		send()
		return dropped(t, f, "limit_join") > 0
	})
}

// TestReplaceIsAtomic replaces the table again and again under a stream of
// packets to a closed port. A second table behind ours counts what gets through.
func TestReplaceIsAtomic(t *testing.T) {
	server, client := newPair(t)
	nft(t, server, `table inet behind {
		counter leaked { packets 0 bytes 0 }
		chain input { type filter hook input priority filter; tcp dport 5442 counter name leaked; }
	}`, "-f", "-")
	leaked := func() bool {
		return !strings.Contains(nft(t, server, "", "list", "counter", "inet", "behind", "leaked"), "packets 0 ")
	}
	f := newFirewall(t, server)
	a, b := testPolicies()["members"], testPolicies()["full"]
	apply(t, f, a)

	send := flood(t, client, 5442, flagSYN)
	stop := again(send)
	for range 50 {
		apply(t, f, b)
		eventually(t, "packets arrive", func() bool { return dropped(t, f, "drop_postgres") > 0 })
		apply(t, f, a)
	}
	if leaked() {
		t.Error("packets got through while the table was replaced")
	}
	// The same stream without the table shows that the test can fail.
	if err := f.Remove(context.Background()); err != nil {
		t.Error(err)
	}
	eventually(t, "packets get through without the table", leaked)
	stop()
}

// again calls send over and over until the function that it returns is called.
func again(send func()) (stop func()) {
	end, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for {
			select {
			case <-end:
				return
			default:
				send()
			}
		}
	}()
	return func() { close(end); <-ended }
}

func TestWatch(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	ns := newNS(t)
	f := newFirewall(t, ns)
	members, full := testPolicies()["members"], testPolicies()["full"]
	apply(t, f, members)

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var calls atomic.Int64
	var want atomic.Pointer[Policy]
	want.Store(&members)
	ended := make(chan error, 1)
	go func() {
		ended <- f.Watch(ctx, func() {
			if err := f.Apply(ctx, *want.Load()); err != nil && ctx.Err() == nil {
				t.Error(err)
			}
			calls.Add(1) // only then: Apply reads back what it wrote, and the next command would meet it
		})
	}()
	listing := func() string { return nft(t, ns, "", "list", "ruleset") }
	for _, command := range []string{"flush ruleset", "delete element inet pgha members4 { 10.0.0.11 }", "add rule inet pgha input accept"} {
		before, good := calls.Load(), listing()
		nft(t, ns, "", command)
		eventually(t, command+" is noticed", func() bool { return calls.Load() > before })
		eventually(t, command+" is undone", func() bool { return listing() == good })
	}

	// What Apply writes and what happens in other tables is no foreign change.
	// The flush at the end shows that Watch has read all that came before it.
	before := calls.Load()
	want.Store(&full)
	apply(t, f, full)
	nft(t, ns, "", "add table inet other; add chain inet other pgha; add rule inet other pgha accept")
	if err := f.Remove(ctx); err != nil {
		t.Fatal(err)
	}
	apply(t, f, full)
	nft(t, ns, "", "flush ruleset")
	eventually(t, "the flush is noticed", func() bool { return calls.Load() > before })
	eventually(t, "the flush is undone", func() bool {
		ok, err := f.InSync(ctx)
		return ok && err == nil
	})
	if got := calls.Load() - before; got != 1 {
		t.Errorf("%d changes reported, want 1", got)
	}

	cancel()
	if err := <-ended; err != nil {
		t.Errorf("Watch ended with %v", err)
	}
}
