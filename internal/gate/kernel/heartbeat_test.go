//go:build integration || full

package kernel

import (
	"context"
	"errors"
	"testing"
	"time"

	"pgha/internal/gate"
	"pgha/tests/kit/must"
)

func (h *host) renewHeartbeat(d time.Duration) {
	h.t.Helper()
	must.Succeed(h.t, h.k.RenewHeartbeat(context.Background(), deadlineIn(d)))
}

func (h *host) openWithHeartbeat(d time.Duration) {
	h.t.Helper()
	must.Succeed(h.t, h.k.OpenWithHeartbeat(context.Background(), deadlineIn(d)))
}

func TestTrafficNeedsBothLeases(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		setup func(h *host)
		open  bool
	}{
		"both":                {func(h *host) { h.renewHeartbeat(longTTL); h.openWithHeartbeat(longTTL) }, true},
		"contact comes later": {func(h *host) { h.openWithHeartbeat(longTTL); h.renewHeartbeat(longTTL) }, true},
		"no contact":          {func(h *host) { h.openWithHeartbeat(longTTL) }, false},
		"no promise":          {func(h *host) { h.renewHeartbeat(longTTL); must.Succeed(h.t, h.k.CloseGate(context.Background())) }, false},
		"contact has run out": {func(h *host) {
			h.openWithHeartbeat(longTTL)
			if err := h.k.RenewHeartbeat(context.Background(), deadlineIn(10*MinRemaining)); err != nil && !errors.Is(err, ErrExpired) {
				h.t.Fatal(err)
			}
			time.Sleep(10 * MinRemaining)
		}, false},
		"the wall clock has gone beyond it": {func(h *host) {
			h.openWithHeartbeat(longTTL)
			must.Succeed(h.t,
				h.k.RenewHeartbeat(context.Background(), gate.Instant{Mono: deadlineIn(longTTL).Mono, Wall: deadlineIn(-time.Second).Wall}))
		}, false},
		"contact is late": {func(h *host) {
			h.openWithHeartbeat(longTTL)
			h.renewHeartbeat(longTTL)
			if err := h.k.RenewHeartbeat(context.Background(), deadlineIn(0)); !errors.Is(err, ErrExpired) {
				h.t.Errorf("late contact gives %v", err)
			}
		}, false},
		"none is needed any more":     {func(h *host) { h.openWithHeartbeat(longTTL); h.open(Owner, longTTL) }, true},
		"none is needed by a replica": {func(h *host) { h.openWithHeartbeat(longTTL); h.open(Replica, longTTL) }, true},
		"a new daemon needs none": {func(h *host) {
			h.openWithHeartbeat(longTTL)
			h.k = newKernel(h.t, h.ns, testPort)
			h.open(Replica, longTTL)
		}, true},
		"the table was removed": {func(h *host) {
			h.openWithHeartbeat(longTTL)
			nft(h.t, h.ns, "delete table inet pgha_contact")
			h.openWithHeartbeat(longTTL)
		}, false},
		"and the heart was first": {func(h *host) {
			h.openWithHeartbeat(longTTL)
			nft(h.t, h.ns, "delete table inet pgha_contact")
			h.renewHeartbeat(longTTL)
			h.openWithHeartbeat(longTTL)
		}, true},
		"a rule was added": {func(h *host) {
			h.openWithHeartbeat(longTTL)
			nft(h.t, h.ns, "insert rule inet pgha_contact input accept")
			h.openWithHeartbeat(longTTL)
		}, false},
		"the port was put there for ever": {func(h *host) {
			h.openWithHeartbeat(longTTL)
			nft(h.t, h.ns, "add element inet pgha_contact contact { 5442 }")
			h.openWithHeartbeat(longTTL)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			h.open(Owner, longTTL)
			sessions := h.connectAll()
			tc.setup(h)
			if s := h.state(); s.Open != tc.open {
				t.Errorf("state is %+v, want open to be %t", s, tc.open)
			}
			if !tc.open {
				for _, s := range sessions {
					expectDropped(t, s.route.name+": a request", s.sendRequest(shortTimeout))
				}
				return
			}
			for _, s := range sessions {
				s.mustRoundTrip()
			}
		})
	}
}

func BenchmarkTouch(b *testing.B) {
	k := newKernel(b, newNS(b), testPort)
	must.Succeed(b, k.Install(b.Context()))
	for b.Loop() {
		must.Succeed(b, k.RenewHeartbeat(b.Context(), deadlineIn(longTTL)))
	}
}

func BenchmarkOpenWithContact(b *testing.B) {
	k := newKernel(b, newNS(b), testPort)
	must.Succeed(b, k.Install(b.Context()))
	for b.Loop() {
		must.Succeed(b, k.OpenWithHeartbeat(b.Context(), deadlineIn(longTTL)))
	}
}
