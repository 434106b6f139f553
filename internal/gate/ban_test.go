package gate

import (
	"testing"
	"time"
)

// TestBan: an owner that is banned shuts at once, stays shut, and writes nothing.
func TestBan(t *testing.T) {
	m := NewMachine("n1", TimersOf("fast"), Moment{})
	now := Moment{Mono: time.Hour, Wall: int64(time.Hour)}
	primary := func() { m.Local(Local{At: now, Process: Primary, Timeline: 1, PatroniUp: true}) }
	primary()
	v := View{Record: &Record{Owner: "n1", Epoch: 1, State: Open}, RecordRev: 1, Leader: "n1", Lease: 7, Timeline: 1}
	m.Done(Op{Kind: Read, At: now}, Result{View: v}, nil, now)
	now = now.Add(m.timers.Beat)
	primary()
	op, _ := m.Next(now)
	r := op.Put
	v.Record, v.RecordRev = &r, 2
	m.Done(op, Result{Done: true, View: v}, nil, now)
	if w := m.Want(now); w.Pass != AsOwner {
		t.Fatalf("the owner wants %+v", w)
	}
	m.Ban("replaced")
	for range 3 {
		w := m.Want(now)
		if w.Pass != Nobody || !w.Reset || w.Why != "replaced" {
			t.Errorf("wants %+v", w)
		}
		if ok, why := m.Admit(now); ok || why != "replaced" {
			t.Errorf("admits a promotion: %s", why)
		}
		if _, ok := m.Asking(now); ok {
			t.Error("asks the others to keep off")
		}
		now = now.Add(m.timers.Beat)
		primary()
		if op, _ := m.Next(now); op.Kind != Read {
			t.Errorf("sends %q", op.Kind)
		}
		m.Done(Op{Kind: Read, At: now}, Result{View: v}, nil, now)
	}
}

// TestDistrust: an owner whose etcd member holds other data than the rest shuts, says
// so, and opens again only by a commit that comes after it is trusted again.
func TestDistrust(t *testing.T) {
	const why = "etcd differs"
	m, v, now := owning(Open, Primary)
	commit := func(op Op) {
		t.Helper()
		r := op.Put
		v.Record, v.RecordRev = &r, v.RecordRev+1
		m.Done(op, Result{Done: true, View: v}, nil, now)
	}
	if w := m.Want(now); w.Pass != AsOwner {
		t.Fatalf("the owner wants %+v", w)
	}
	m.Distrust(why)
	w := m.Want(now)
	if w.Pass != Nobody || w.Reset || w.Why != why {
		t.Errorf("wants %+v", w) // a replica that is reset would be taken off the sync key
	}
	if op, _ := m.Next(now); op.Kind != Read {
		t.Errorf("sends %q before the kernel has shut", op.Kind)
	}
	m.Applied(w)
	op, _ := m.Next(now)
	if op.Kind != Release || op.Leader == nil || *op.Leader != "n1" {
		t.Fatalf("sends %+v, want a release that compares the leader key", op)
	}
	commit(op)
	if ok, _ := m.Admit(now); ok {
		t.Error("admits a promotion")
	}
	if op, _ := m.Next(now); op.Kind != Read || m.Due(now) != now.Add(m.timers.Beat) {
		t.Errorf("then sends %q, and the next after %s", op.Kind, m.Due(now).Sub(now))
	}
	m.Distrust("")
	if w := m.Want(now); w.Pass == AsOwner {
		t.Error("opens by a commit from before")
	}
	now = now.Add(m.timers.Beat)
	m.Local(Local{At: now, Process: Primary, Timeline: 1, PatroniUp: true})
	if op, _ = m.Next(now); op.Kind != Beat {
		t.Fatalf("trusted again it sends %q", op.Kind)
	}
	commit(op)
	if w := m.Want(now); w.Pass != AsOwner {
		t.Errorf("trusted again it wants %+v", w)
	}
}

// TestDistrustOfReplica: a replica serves readers whatever its etcd member says, and
// asks nobody to keep off.
func TestDistrustOfReplica(t *testing.T) {
	m, _, now := owning(Open, Recovery) // its member says that it is the owner
	m.Distrust("etcd differs")
	if w := m.Want(now); w.Pass != AsReplica {
		t.Errorf("wants %+v", w)
	}
	m, _, now = owning(Open, Primary)
	m.Done(Op{Kind: Read, At: now}, Result{}, errNoAnswer, now)
	m.Distrust("etcd differs")
	if _, ok := m.Asking(now); ok {
		t.Error("an owner that is distrusted asks the others to keep off")
	}
}
