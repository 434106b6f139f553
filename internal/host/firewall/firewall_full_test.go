//go:build full

package firewall

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"

	"pgha/tests/kit/wait"
)

func TestJoinPortIsRateLimited(t *testing.T) {
	server, client := newVethPair(t)
	f := newFirewall(t, server)
	p := testPolicies()["members"]
	p.JoinOpen = true
	mustApply(t, f, p)
	send := newSegmentSender(t, client, 8432, flagSYN)
	wait.Until(t, "new connections over the limit are dropped", func() bool {
		send()
		return droppedPackets(t, f, "limit_join") > 0
	})
}

// TestReplaceIsAtomic repeatedly replaces the table under a stream of packets to a blocked port. A second table after pgha's
// counts leaked packets.
func TestReplaceIsAtomic(t *testing.T) {
	server, client := newVethPair(t)
	nft(t, server, `table inet behind {
		counter leaked { packets 0 bytes 0 }
		chain input { type filter hook input priority filter; tcp dport 5442 counter name leaked; }
	}`, "-f", "-")
	leaked := func() bool {
		return !strings.Contains(nft(t, server, "", "list", "counter", "inet", "behind", "leaked"), "packets 0 ")
	}
	f := newFirewall(t, server)
	a, b := testPolicies()["members"], testPolicies()["full"]
	mustApply(t, f, a)

	send := newSegmentSender(t, client, 5442, flagSYN)
	stop := sendUntilStopped(send)
	for range 50 {
		mustApply(t, f, b)
		wait.Until(t, "packets arrive", func() bool { return droppedPackets(t, f, "drop_postgres") > 0 })
		mustApply(t, f, a)
	}
	if leaked() {
		t.Error("packets got through while the table was replaced")
	}
	// The same stream without the table shows that the test can fail.
	if err := f.Remove(context.Background()); err != nil {
		t.Error(err)
	}
	wait.Until(t, "packets get through without the table", leaked)
	stop()
}

func sendUntilStopped(send func()) (stop func()) {
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-quit:
				return
			default:
				send()
			}
		}
	}()
	return func() { close(quit); <-done }
}

func TestWatch(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	ns := newNS(t)
	f := newFirewall(t, ns)
	members, full := testPolicies()["members"], testPolicies()["full"]
	mustApply(t, f, members)

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var calls atomic.Int64
	var want atomic.Pointer[Policy]
	want.Store(&members)
	done := make(chan error, 1)
	go func() {
		done <- f.Watch(ctx, func() {
			if err := f.Apply(ctx, *want.Load()); err != nil && ctx.Err() == nil {
				t.Error(err)
			}
			calls.Add(1) // last, or the next command races with Apply's read-back
		})
	}()
	listing := func() string { return nft(t, ns, "", "list", "ruleset") }
	for _, command := range []string{"flush ruleset",
		"delete element inet pgha members4 { 10.0.0.11 }", "add rule inet pgha input accept"} {
		before, good := calls.Load(), listing()
		nft(t, ns, "", command)
		wait.Until(t, command+" is noticed", func() bool { return calls.Load() > before })
		wait.Until(t, command+" is undone", func() bool { return listing() == good })
	}

	// Writes by Apply and changes to other tables must not be reported. The final flush shows that Watch has processed all earlier events.
	before := calls.Load()
	want.Store(&full)
	mustApply(t, f, full)
	nft(t, ns, "", "add table inet other; add chain inet other pgha; add rule inet other pgha accept")
	if err := f.Remove(ctx); err != nil {
		t.Fatal(err)
	}
	mustApply(t, f, full)
	nft(t, ns, "", "flush ruleset")
	wait.Until(t, "the flush is noticed", func() bool { return calls.Load() > before })
	wait.Until(t, "the flush is undone", func() bool {
		ok, err := f.InSync(ctx)
		return ok && err == nil
	})
	if got := calls.Load() - before; got != 1 {
		t.Errorf("%d changes reported, want 1", got)
	}

	cancel()
	if err := <-done; err != nil {
		t.Errorf("Watch ended with %v", err)
	}
}
