package gate

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"
)

// reign is an owner's machine with its clock, and what it has read.
type reign struct {
	m    *Machine
	now  Moment
	view View
}

func newReign(profile string) *reign {
	r := &reign{m: NewMachine("n1", TimersOf(profile), Moment{}), now: Moment{Mono: time.Hour, Wall: int64(time.Hour)}}
	r.view = View{Record: &Record{Owner: "n1", Epoch: 1, State: Open}, RecordRev: 1, Leader: "n1", Lease: 7, Timeline: 1}
	r.m.Local(Local{At: r.now, Process: Primary, Timeline: 1, PatroniUp: true})
	r.m.Done(Op{Kind: Read, At: r.now}, Result{View: r.view}, nil, r.now)
	return r
}

// send is its next beat, at its time.
func (r *reign) send(t *testing.T) Op {
	t.Helper()
	r.now = r.now.Add(r.m.timers.Beat)
	r.m.Local(Local{At: r.now, Process: Primary, Timeline: 1, PatroniUp: true})
	op, why := r.m.Next(r.now)
	if op.Kind != Beat {
		t.Fatalf("the owner sends %q: %s", op.Kind, why)
	}
	return op
}

// commit answers a beat, and returns what the kernel was then told to do.
func (r *reign) commit(op Op) Want {
	r.now = r.now.Add(3 * time.Millisecond)
	r.view.Record, r.view.RecordRev = &op.Put, r.view.RecordRev+1
	r.m.Done(op, Result{Done: true, View: r.view}, nil, r.now)
	w := r.m.Want(r.now)
	if w.Pass == AsOwner {
		r.m.Applying(w)
		r.m.Applied(w)
	}
	return w
}

// TestPromiseComesDownAgain: after a longer promise, for a planned restart or
// from a slower profile, the owner's promises cover what the kernel may still
// have of it, and then are what the timers say.
func TestPromiseComesDownAgain(t *testing.T) {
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
			r := newReign(tc.from)
			var open time.Duration // until when the kernel may pass clients, by its own slow clock
			beat := func() time.Duration {
				t.Helper()
				op := r.send(t)
				if left := open - r.now.Mono; op.Put.Promise() < left {
					t.Errorf("promises %s while the kernel may be open for %s", op.Put.Promise(), left)
				}
				sent := r.now
				if w := r.commit(op); w.Pass == AsOwner {
					if w.Until.Sub(sent) > op.Put.Promise() {
						t.Errorf("open for %s by a promise of %s", w.Until.Sub(sent), op.Put.Promise())
					}
					open = max(open, w.Until.Mono+w.Until.Sub(r.now)/12)
				}
				return op.Put.Promise()
			}
			for range 5 {
				beat()
			}
			r.m.SetTimers(TimersOf(tc.to))
			r.m.Extend(tc.extend)
			if got := beat(); got < tc.extend {
				t.Errorf("promises %s, asked for %s", got, tc.extend)
			}
			end := r.now.Mono + 2*(TimersOf(tc.from).Promise+tc.extend)
			for r.now.Mono < end {
				beat()
			}
			if got, want := beat(), TimersOf(tc.to).Promise; got != want {
				t.Errorf("in the end it promises %s, want %s", got, want)
			}
		})
	}
}

// TestPromiseGivenUp: a restart that does not take place leaves no longer promise behind.
func TestPromiseGivenUp(t *testing.T) {
	r := newReign("fast")
	r.commit(r.send(t))
	r.m.Extend(12 * time.Second)
	r.m.GoOn()
	if got, want := r.send(t).Put.Promise(), TimersOf("fast").Promise; got != want {
		t.Errorf("the next beat promises %s, want %s", got, want)
	}
}

// toldKernel notes what it was last told.
type toldKernel struct {
	pass  Pass
	until Moment
}

func (k *toldKernel) Open(_ context.Context, as Pass, _ bool, until Moment) error {
	k.pass, k.until = as, until
	return nil
}

func (k *toldKernel) Shut(context.Context) error {
	k.pass, k.until = Nobody, Moment{}
	return nil
}

func (*toldKernel) Reset(context.Context, bool) error { return nil }

// TestReadersOutlastARestart: before a planned restart a replica's gate is opened for as long
// as an owner's. That holds for as long as PostgreSQL is a replica, and no longer.
func TestReadersOutlastARestart(t *testing.T) {
	const restart = 12 * time.Second
	for _, does := range []Process{Primary, Starting, Gone} {
		c, k := &handClock{now: Moment{Mono: time.Hour, Wall: int64(time.Hour)}}, &toldKernel{}
		g := New(Config{Self: "n2", Timers: TimersOf("fast"), Kernel: k, Clock: c, Log: slog.New(slog.DiscardHandler)})
		proved := c.now
		g.Local(Local{At: proved, Process: Recovery})
		g.m.Done(Op{Kind: Read, At: proved}, Result{View: newReign("fast").view}, nil, proved)
		g.settle(t.Context())

		c.now = c.now.Add(time.Second)
		if err := g.Extend(t.Context(), restart); err != nil {
			t.Fatal(err)
		}
		if got := k.until.Sub(proved); k.pass != AsReplica || got != restart {
			t.Errorf("the kernel passes as %q until %s after the proof, want a replica for %s", k.pass, got, restart)
		}

		g.Local(Local{At: c.now, Process: does})
		if err := g.Extend(t.Context(), restart); err != nil {
			t.Fatal(err)
		}
		if k.pass != Nobody {
			t.Errorf("PostgreSQL is %s, and the kernel passes as %q", does, k.pass)
		}
	}
}

// TestAskingHeedsTheUnanswered: a beat that was never answered may be committed late, and who
// is started anew waits for its promise alone.
func TestAskingHeedsTheUnanswered(t *testing.T) {
	r := newReign("steady")
	first := r.send(t)
	r.commit(first)
	r.m.SetTimers(TimersOf("fast"))
	var least time.Duration
	for range 6 { // each covers what the kernel still has of the first
		op := r.send(t)
		r.m.Done(op, Result{}, errors.New("timeout"), r.now)
		least = op.Put.Promise()
	}
	if last := first.Put.Promise(); least >= last {
		t.Fatalf("the last beat promises %s, no less than %s", least, last)
	}
	r.m.SetTimers(TimersOf("steady"))
	if d, ok := r.m.Asking(r.now); !ok || d > least {
		t.Errorf("it asks for %s (%v), and a record may promise %s", d, ok, least)
	}
}
