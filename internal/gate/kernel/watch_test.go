//go:build integration || full

package kernel

import (
	"context"
	"testing"
	"time"
)

// watch runs Watch until the test ends. Each change takes a token from changes
// when it has been dealt with.
func (h *host) watch(changed func()) (changes <-chan struct{}) {
	h.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	tokens := make(chan struct{}, 1000)
	go func() {
		ended <- h.k.Watch(ctx, func() {
			changed()
			tokens <- struct{}{}
		})
	}()
	h.t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			h.t.Errorf("watch: %v", err)
		}
	})
	return tokens
}

func (h *host) install() {
	if err := h.k.Install(context.Background()); err != nil {
		h.t.Errorf("install: %v", err)
	}
}

func await(t *testing.T, changes <-chan struct{}) {
	t.Helper()
	select {
	case <-changes:
	case <-time.After(patience):
		t.Fatal("gave up waiting for Watch to notice a change")
	}
}

func TestWatchLooksAtStart(t *testing.T) {
	h := &host{t: t, ns: newNS(t)}
	h.k = newKernel(t, h.ns, testPort)
	await(t, h.watch(h.install))
	if s := h.state(); !s.Installed {
		t.Errorf("state is %+v, want installed", s)
	}
}

// TestWatchOthersOnly counts on the kernel announcing changes in order: had one
// of those that do not count been reported, the count would be higher when the
// one that does has been.
func TestWatchOthersOnly(t *testing.T) {
	h := &host{t: t, ns: newNS(t)}
	h.k = newKernel(t, h.ns, testPort)
	changes := h.watch(func() {})
	await(t, changes) // it has looked, and no later look finds the table removed
	must(t, h.k.Install(t.Context()))
	nft(t, h.ns, "add table inet first")
	for range 20 {
		h.open(Replica, long)
		h.openBriefly(Owner)
		h.untilShut()
		must(t, h.k.Shut(t.Context()))
		must(t, h.k.Moved(t.Context(), true))
		must(t, h.k.Moved(t.Context(), false))
		must(t, h.k.Remove(t.Context()))
		must(t, h.k.Install(t.Context()))
	}
	nft(t, h.ns, "add table ip pgha_gate")
	nft(t, h.ns, "delete table inet first")
	// A hand that opens the gate changes no rule.
	nft(t, h.ns, "add element inet pgha_gate owner { 5442 timeout 1h }")
	await(t, changes)
	select {
	case <-changes:
		t.Error("more was reported than somebody else's change")
	default:
	}
}
