package gate

import (
	"testing"
	"time"
)

func TestFenceClosesGateAndStopsWrites(t *testing.T) {
	m := NewMachine("n1", TimersFor("fast"), Instant{})
	now := Instant{Mono: time.Hour, Wall: int64(time.Hour)}
	primary := func() { m.SetLocal(LocalState{At: now, Process: Primary, Timeline: 1, PatroniUp: true}) }
	primary()
	v := View{Record: &Record{Owner: "n1", Epoch: 1, State: Open}, RecordRev: 1, Leader: "n1", Lease: 7, Timeline: 1}
	m.HandleResult(Op{Kind: Read, At: now}, Result{View: v}, nil, now)
	now = now.Add(m.timers.RenewInterval)
	primary()
	op, _ := m.NextOp(now)
	r := op.Put
	v.Record, v.RecordRev = &r, 2
	m.HandleResult(op, Result{Committed: true, View: v}, nil, now)
	if w := m.Desired(now); w.Mode != ModeOwner {
		t.Fatalf("the owner wants %+v", w)
	}
	m.Fence("replaced")
	for range 3 {
		w := m.Desired(now)
		if w.Mode != ModeClosed || !w.Reject || w.Reason != "replaced" {
			t.Errorf("wants %+v", w)
		}
		if ok, reason := m.Admit(now); ok || reason != "replaced" {
			t.Errorf("admits a promotion: %s", reason)
		}
		if _, ok := m.NeedsOaths(now); ok {
			t.Error("asks the others to keep off")
		}
		now = now.Add(m.timers.RenewInterval)
		primary()
		if op, _ := m.NextOp(now); op.Kind != Read {
			t.Errorf("sends %q", op.Kind)
		}
		m.HandleResult(Op{Kind: Read, At: now}, Result{View: v}, nil, now)
	}
}

// An owner whose etcd member has diverged closes and releases its gate. Only a commit after trust is restored reopens it.
func TestDistrustedOwnerReleases(t *testing.T) {
	const reason = "etcd differs"
	m, v, now := newOwnerMachine(Open, Primary)
	commit := func(op Op) {
		t.Helper()
		r := op.Put
		v.Record, v.RecordRev = &r, v.RecordRev+1
		m.HandleResult(op, Result{Committed: true, View: v}, nil, now)
	}
	if w := m.Desired(now); w.Mode != ModeOwner {
		t.Fatalf("the owner wants %+v", w)
	}
	m.Distrust(reason)
	w := m.Desired(now)
	if w.Mode != ModeClosed || w.Reject || w.Reason != reason {
		t.Errorf("wants %+v", w) // resets would get a replica removed from the sync key
	}
	if op, _ := m.NextOp(now); op.Kind != Read {
		t.Errorf("sends %q before the kernel has shut", op.Kind)
	}
	m.ConfirmApply(w)
	op, _ := m.NextOp(now)
	if op.Kind != Release || op.Leader == nil || *op.Leader != "n1" {
		t.Fatalf("sends %+v, want a release that compares the leader key", op)
	}
	commit(op)
	if ok, _ := m.Admit(now); ok {
		t.Error("admits a promotion")
	}
	if op, _ := m.NextOp(now); op.Kind != Read || m.NextDue(now) != now.Add(m.timers.RenewInterval) {
		t.Errorf("then sends %q, and the next after %s", op.Kind, m.NextDue(now).Sub(now))
	}
	m.Distrust("")
	if w := m.Desired(now); w.Mode == ModeOwner {
		t.Error("opens by a commit from before")
	}
	now = now.Add(m.timers.RenewInterval)
	m.SetLocal(LocalState{At: now, Process: Primary, Timeline: 1, PatroniUp: true})
	if op, _ = m.NextOp(now); op.Kind != Renew {
		t.Fatalf("trusted again it sends %q", op.Kind)
	}
	commit(op)
	if w := m.Desired(now); w.Mode != ModeOwner {
		t.Errorf("trusted again it wants %+v", w)
	}
}

// A replica serves readers regardless of its etcd member, and a distrusted node requests no oaths.
func TestDistrustedReplicaServesReads(t *testing.T) {
	m, _, now := newOwnerMachine(Open, Recovery) // its etcd member names it as the owner
	m.Distrust("etcd differs")
	if w := m.Desired(now); w.Mode != ModeReplica {
		t.Errorf("wants %+v", w)
	}
	m, _, now = newOwnerMachine(Open, Primary)
	m.HandleResult(Op{Kind: Read, At: now}, Result{}, errNoAnswer, now)
	m.Distrust("etcd differs")
	if _, ok := m.NeedsOaths(now); ok {
		t.Error("an owner that is distrusted asks the others to keep off")
	}
}
