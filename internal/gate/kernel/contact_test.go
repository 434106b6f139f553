//go:build integration || full

package kernel

import (
	"context"
	"errors"
	"testing"
	"time"

	"pgha/internal/gate"
)

// touch has another member hold the gate open for d.
func (h *host) touch(d time.Duration) {
	h.t.Helper()
	must(h.t, h.k.Touch(context.Background(), in(d)))
}

// openWithContact opens the gate for d, while another member holds it open too.
func (h *host) openWithContact(d time.Duration) {
	h.t.Helper()
	must(h.t, h.k.OpenWithContact(context.Background(), in(d)))
}

// TestContact: packets pass in both directions while the promise and another member
// both hold the gate open.
func TestContact(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		set  func(h *host)
		open bool
	}{
		"both":                {func(h *host) { h.touch(long); h.openWithContact(long) }, true},
		"contact comes later": {func(h *host) { h.openWithContact(long); h.touch(long) }, true},
		"no contact":          {func(h *host) { h.openWithContact(long) }, false},
		"no promise":          {func(h *host) { h.touch(long); must(h.t, h.k.Shut(context.Background())) }, false},
		"contact has run out": {func(h *host) {
			h.openWithContact(long)
			if err := h.k.Touch(context.Background(), in(10*MinRemaining)); err != nil && !errors.Is(err, ErrLate) {
				h.t.Fatal(err)
			}
			time.Sleep(10 * MinRemaining)
		}, false},
		"the wall clock has gone beyond it": {func(h *host) {
			h.openWithContact(long)
			must(h.t, h.k.Touch(context.Background(), gate.Instant{Mono: in(long).Mono, Wall: in(-time.Second).Wall}))
		}, false},
		"contact is late": {func(h *host) {
			h.openWithContact(long)
			h.touch(long)
			if err := h.k.Touch(context.Background(), in(0)); !errors.Is(err, ErrLate) {
				h.t.Errorf("late contact gives %v", err)
			}
		}, false},
		"none is needed any more":     {func(h *host) { h.openWithContact(long); h.open(Owner, long) }, true},
		"none is needed by a replica": {func(h *host) { h.openWithContact(long); h.open(Replica, long) }, true},
		"a new daemon needs none":     {func(h *host) { h.openWithContact(long); h.k = newKernel(h.t, h.ns, testPort); h.open(Replica, long) }, true},
		"the table was removed": {func(h *host) {
			h.openWithContact(long)
			nft(h.t, h.ns, "delete table inet pgha_contact")
			h.openWithContact(long)
		}, false},
		"and the heart was first": {func(h *host) {
			h.openWithContact(long)
			nft(h.t, h.ns, "delete table inet pgha_contact")
			h.touch(long)
			h.openWithContact(long)
		}, true},
		"a rule was added": {func(h *host) {
			h.openWithContact(long)
			nft(h.t, h.ns, "insert rule inet pgha_contact input accept")
			h.openWithContact(long)
		}, false},
		"the port was put there for ever": {func(h *host) {
			h.openWithContact(long)
			nft(h.t, h.ns, "add element inet pgha_contact contact { 5442 }")
			h.openWithContact(long)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			h.open(Owner, long)
			sessions := h.connectAll()
			tc.set(h)
			if s := h.state(); s.Open != tc.open {
				t.Errorf("state is %+v, want open to be %t", s, tc.open)
			}
			if !tc.open {
				for _, s := range sessions {
					expectDropped(t, s.way.name+": a request", s.ask(moment))
				}
				return
			}
			for _, s := range sessions {
				s.mustTalk()
			}
		})
	}
}

func BenchmarkTouch(b *testing.B) {
	k := newKernel(b, newNS(b), testPort)
	must(b, k.Install(b.Context()))
	for b.Loop() {
		must(b, k.Touch(b.Context(), in(long)))
	}
}

func BenchmarkOpenWithContact(b *testing.B) {
	k := newKernel(b, newNS(b), testPort)
	must(b, k.Install(b.Context()))
	for b.Loop() {
		must(b, k.OpenWithContact(b.Context(), in(long)))
	}
}
