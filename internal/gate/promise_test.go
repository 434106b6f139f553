package gate

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"
)

type ownerFixture struct {
	m    *Machine
	now  Instant
	view View
}

func newOwnerFixture(profile string) *ownerFixture {
	r := &ownerFixture{m: NewMachine("n1", TimersFor(profile), Instant{}), now: Instant{Mono: time.Hour, Wall: int64(time.Hour)}}
	r.view = View{Record: &Record{Owner: "n1", Epoch: 1, State: Open}, RecordRev: 1, Leader: "n1", Lease: 7, Timeline: 1}
	r.m.SetLocal(LocalState{At: r.now, Process: Primary, Timeline: 1, PatroniUp: true})
	r.m.HandleResult(Op{Kind: Read, At: r.now}, Result{View: r.view}, nil, r.now)
	return r
}

// sendRenewal advances the clock to the next renewal and returns it.
func (f *ownerFixture) sendRenewal(t *testing.T) Op {
	t.Helper()
	f.now = f.now.Add(f.m.timers.RenewInterval)
	f.m.SetLocal(LocalState{At: f.now, Process: Primary, Timeline: 1, PatroniUp: true})
	op, reason := f.m.NextOp(f.now)
	if op.Kind != Renew {
		t.Fatalf("the owner sends %q: %s", op.Kind, reason)
	}
	return op
}

// commit commits a renewal and returns the resulting kernel state.
func (f *ownerFixture) commit(op Op) DesiredState {
	f.now = f.now.Add(3 * time.Millisecond)
	f.view.Record, f.view.RecordRev = &op.Put, f.view.RecordRev+1
	f.m.HandleResult(op, Result{Committed: true, View: f.view}, nil, f.now)
	w := f.m.Desired(f.now)
	if w.Mode == ModeOwner {
		f.m.BeginApply(w)
		f.m.ConfirmApply(w)
	}
	return w
}

// After a longer promise, for a planned restart or from a slower profile, promises cover the time that may remain in the kernel
// and then return to the configured value.
func TestPromiseReturnsToNormal(t *testing.T) {
	for _, tc := range []struct {
		name     string
		from, to string
		extend   time.Duration
	}{
		{"wide to steady", "wide", "steady", 0},
		{"wide to fast", "wide", "fast", 0},
		{"fast to wide", "fast", "wide", 0},
		{"a restart, fast", "fast", "fast", 12 * time.Second},
		{"a restart, wide", "wide", "wide", time.Minute},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := newOwnerFixture(tc.from)
			var openUntil time.Duration // allowing for a slow kernel clock
			renew := func() time.Duration {
				t.Helper()
				op := r.sendRenewal(t)
				if left := openUntil - r.now.Mono; op.Put.Promise() < left {
					t.Errorf("promises %s while the kernel may be open for %s", op.Put.Promise(), left)
				}
				sent := r.now
				if w := r.commit(op); w.Mode == ModeOwner {
					if w.Until.Sub(sent) > op.Put.Promise() {
						t.Errorf("open for %s by a promise of %s", w.Until.Sub(sent), op.Put.Promise())
					}
					openUntil = max(openUntil, w.Until.Mono+w.Until.Sub(r.now)/12)
				}
				return op.Put.Promise()
			}
			for range 5 {
				renew()
			}
			r.m.SetTimers(TimersFor(tc.to))
			r.m.Extend(tc.extend)
			if got := renew(); got < tc.extend {
				t.Errorf("promises %s, asked for %s", got, tc.extend)
			}
			end := r.now.Mono + 2*(TimersFor(tc.from).Promise+tc.extend)
			for r.now.Mono < end {
				renew()
			}
			if got, want := renew(), TimersFor(tc.to).Promise; got != want {
				t.Errorf("in the end it promises %s, want %s", got, want)
			}
		})
	}
}

func TestCancelExtendRestoresPromise(t *testing.T) {
	r := newOwnerFixture("fast")
	r.commit(r.sendRenewal(t))
	r.m.Extend(12 * time.Second)
	r.m.CancelExtend()
	if got, want := r.sendRenewal(t).Put.Promise(), TimersFor("fast").Promise; got != want {
		t.Errorf("the next beat promises %s, want %s", got, want)
	}
}

// fakeKernel records the last requested state.
type fakeKernel struct {
	mode  Mode
	until Instant
}

func (k *fakeKernel) Open(_ context.Context, mode Mode, _ bool, until Instant) error {
	k.mode, k.until = mode, until
	return nil
}

func (k *fakeKernel) CloseGate(context.Context) error {
	k.mode, k.until = ModeClosed, Instant{}
	return nil
}

func (*fakeKernel) SetReject(context.Context, bool) error { return nil }

// Before a planned restart a replica's gate is extended like an owner's, but only while PostgreSQL remains a replica.
func TestReplicaGateSurvivesRestart(t *testing.T) {
	const restart = 12 * time.Second
	for _, state := range []ProcessState{Primary, Starting, Gone} {
		c, k := &fakeClock{now: Instant{Mono: time.Hour, Wall: int64(time.Hour)}}, &fakeKernel{}
		g := New(Config{Self: "n2", Timers: TimersFor("fast"), Kernel: k, Clock: c, Log: slog.New(slog.DiscardHandler)})
		probedAt := c.now
		g.SetLocal(LocalState{At: probedAt, Process: Recovery})
		g.m.HandleResult(Op{Kind: Read, At: probedAt}, Result{View: newOwnerFixture("fast").view}, nil, probedAt)
		g.syncKernel(t.Context())

		c.now = c.now.Add(time.Second)
		if err := g.Extend(t.Context(), restart); err != nil {
			t.Fatal(err)
		}
		if got := k.until.Sub(probedAt); k.mode != ModeReplica || got != restart {
			t.Errorf("the kernel passes as %q until %s after the proof, want a replica for %s", k.mode, got, restart)
		}

		g.SetLocal(LocalState{At: c.now, Process: state})
		if err := g.Extend(t.Context(), restart); err != nil {
			t.Fatal(err)
		}
		if k.mode != ModeClosed {
			t.Errorf("PostgreSQL is %s, and the kernel passes as %q", state, k.mode)
		}
	}
}

// An unanswered renewal may commit late, and a restarted member waits only for that renewal's promise.
func TestOathLimitedByPendingRenewals(t *testing.T) {
	r := newOwnerFixture("steady")
	first := r.sendRenewal(t)
	r.commit(first)
	r.m.SetTimers(TimersFor("fast"))
	var minPromise time.Duration
	for range 6 { // each covers the remainder of the first promise
		op := r.sendRenewal(t)
		r.m.HandleResult(op, Result{}, errors.New("timeout"), r.now)
		minPromise = op.Put.Promise()
	}
	if last := first.Put.Promise(); minPromise >= last {
		t.Fatalf("the last beat promises %s, no less than %s", minPromise, last)
	}
	r.m.SetTimers(TimersFor("steady"))
	if d, ok := r.m.NeedsOaths(r.now); !ok || d > minPromise {
		t.Errorf("it asks for %s (%v), and a record may promise %s", d, ok, minPromise)
	}
}
