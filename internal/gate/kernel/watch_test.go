//go:build integration || full

package kernel

import (
	"context"
	"testing"
	"time"

	"pgha/tests/kit/must"
)

// watch runs Watch until the test ends. changes receives a value after each handled change.
func (h *host) watch(changed func()) (changes <-chan struct{}) {
	h.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	tokens := make(chan struct{}, 1000)
	go func() {
		done <- h.k.Watch(ctx, func() {
			changed()
			tokens <- struct{}{}
		})
	}()
	h.t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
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

func awaitChange(t *testing.T, changes <-chan struct{}) {
	t.Helper()
	select {
	case <-changes:
	case <-time.After(waitTimeout):
		t.Fatal("gave up waiting for Watch to notice a change")
	}
}

func TestWatchChecksAtStart(t *testing.T) {
	h := &host{t: t, ns: newNS(t)}
	h.k = newKernel(t, h.ns, testPort)
	awaitChange(t, h.watch(h.install))
	if s := h.state(); !s.Installed {
		t.Errorf("state is %+v, want installed", s)
	}
}

// The kernel announces changes in order, so any wrongly reported change would show up as an extra notification before the final,
// external change.
func TestWatchReportsOnlyExternalChanges(t *testing.T) {
	h := &host{t: t, ns: newNS(t)}
	h.k = newKernel(t, h.ns, testPort)
	changes := h.watch(func() {})
	awaitChange(t, changes) // the initial check is done, so it cannot see the removals below
	must.Succeed(t, h.k.Install(t.Context()))
	nft(t, h.ns, "add table inet first")
	for range 20 {
		h.open(Replica, longTTL)
		h.openBriefly(Owner)
		h.waitClosed()
		must.Succeed(t, h.k.CloseGate(t.Context()))
		must.Succeed(t, h.k.SetMoved(t.Context(), true))
		must.Succeed(t, h.k.SetMoved(t.Context(), false))
		must.Succeed(t, h.k.Remove(t.Context()))
		must.Succeed(t, h.k.Install(t.Context()))
	}
	nft(t, h.ns, "add table ip pgha_gate")
	nft(t, h.ns, "delete table inet first")
	// Opening the gate manually changes no rule.
	nft(t, h.ns, "add element inet pgha_gate owner { 5442 timeout 1h }")
	awaitChange(t, changes)
	select {
	case <-changes:
		t.Error("more was reported than somebody else's change")
	default:
	}
}
