package gate

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// newOwnerMachine returns the machine and view of an owner n1 that has just committed a renewal.
func newOwnerMachine(state State, process ProcessState) (*Machine, View, Instant) {
	m := NewMachine("n1", TimersFor("fast"), Instant{})
	now := Instant{Mono: time.Hour, Wall: int64(time.Hour)}
	v := View{Record: &Record{Owner: "n1", Epoch: 4, PromiseMS: 2300, State: state}, RecordRev: 8, Leader: "n1", Lease: 7, Timeline: 1}
	m.SetLocal(LocalState{At: now, Process: process, Timeline: 1, PatroniUp: true})
	m.HandleResult(Op{Kind: Read, At: now}, Result{View: v}, nil, now)
	m.HandleResult(Op{Kind: Renew, At: now, Put: *v.Record}, Result{Committed: true, View: v}, nil, now)
	return m, v, now
}

func TestAdmit(t *testing.T) {
	closeGate := func(m *Machine, now Instant) { m.ConfirmApply(DesiredState{Mode: ModeClosed}) }
	for _, c := range []struct {
		name   string
		setup  func(m *Machine, now Instant)
		at     time.Duration // after the renewal
		ok     bool
		reason string
	}{
		{"the owner, shut", closeGate, 0, true, "this node holds the write lease"},
		{"the owner, at the end of its promise", closeGate, 2299 * ms, true, "this node holds the write lease"},
		{"the owner, after its promise", closeGate, 2300 * ms, false, "the write lease was not renewed in time"},
		{"not known to be shut", func(*Machine, Instant) {}, 0, false, "not closed yet"},
		{"shut, and then told to open", func(m *Machine, now Instant) {
			closeGate(m, now)
			m.BeginApply(DesiredState{Mode: ModeReplica, Until: now.Add(time.Second), decidedAt: now})
		}, 0, false, "not closed yet"},
		{"shut, and then somebody else has changed the rules", func(m *Machine, now Instant) {
			closeGate(m, now)
			m.BeginApply(DesiredState{Mode: ModeUnchanged})
		}, 0, false, "not closed yet"},
		{"another has the leader key", func(m *Machine, now Instant) { closeGate(m, now); m.view.Leader = "n2" }, 0, false, "names n2"},
		{"PostgreSQL is not running", func(m *Machine, now Instant) {
			closeGate(m, now)
			m.SetLocal(LocalState{At: now.Add(ms), Process: Gone})
		}, 0, false, "PostgreSQL is not running"},
		{"not promoted for long", closeGate, 9 * time.Second, false, "the write lease was not renewed in time"},
		{"it says that it is shut", func(m *Machine, now Instant) {
			closeGate(m, now)
			m.view.Record.State = Closed
			m.HandleResult(Op{Kind: Read, At: now}, Result{View: m.view}, nil, now)
		}, 0, false, "the write lease was not renewed in time"},
		{"nothing is read yet", func(m *Machine, now Instant) { closeGate(m, now); m.hasView = false }, 0, false, "not been read"},
		{"another is the owner", func(m *Machine, now Instant) { closeGate(m, now); m.view.Record.Owner = "n2" },
			0, false, "n2 may still be valid"},
		{"another is the owner and has the leader key", func(m *Machine, now Instant) {
			closeGate(m, now)
			m.view.Record.Owner, m.view.Leader = "n2", "n2"
		}, 0, false, "does not hold the leader key"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m, _, now := newOwnerMachine(Promoting, Recovery)
			c.setup(m, now)
			ok, reason := m.Admit(now.Add(c.at))
			if ok != c.ok || !strings.Contains(reason, c.reason) {
				t.Errorf("got %t, %q; want %t, %q", ok, reason, c.ok, c.reason)
			}
			if w := m.Desired(now.Add(c.at)); ok && w.Mode != ModeClosed {
				t.Errorf("after the permission the kernel is to pass %s", w.Mode)
			}
		})
	}
}

func TestGrantOath(t *testing.T) {
	d := 2300 * ms
	// newCandidate returns n2 after it has read n1's unchanged record every 100 ms for the given time.
	newCandidate := func(since time.Duration) (*Machine, Instant) {
		m := NewMachine("n2", TimersFor("fast"), Instant{})
		v := View{Record: &Record{Owner: "n1", Epoch: 4, PromiseMS: 2300, State: Open}, RecordRev: 8, Leader: "n1"}
		now := Instant{Mono: time.Hour}
		for end := now.Mono + since; ; now = now.Add(100 * ms) {
			m.HandleResult(Op{Kind: Read, At: now}, Result{View: v}, nil, now)
			if now.Mono >= end {
				return m, now
			}
		}
	}
	for _, c := range []struct {
		name   string
		since  time.Duration
		setup  func(m *Machine, now Instant)
		owner  string
		epoch  uint64
		d      time.Duration
		reason string // "" = granted
	}{
		{"the owner asks", 5 * time.Second, nil, "n1", 4, d, ""},
		{"nothing is known yet", 0, func(m *Machine, _ Instant) { m.hasView = false }, "n3", 1, d, ""},
		{"there is no record", 0, func(m *Machine, _ Instant) { m.view.Record = nil }, "n1", 4, d, ""},
		{"another owner", 0, nil, "n3", 4, d, "n1 has held the write lease since epoch 4"},
		{"another epoch", 0, nil, "n1", 3, d, "n1 has held the write lease since epoch 4"},
		{"this node itself is the owner", 0, func(m *Machine, _ Instant) { m.view.Record.Owner = "n2" }, "n1", 4, d,
			"n2 has held the write lease"},
		{"another owner, by a member that holds other data", 0, func(m *Machine, _ Instant) { m.Distrust("etcd differs") }, "n3", 4, d, ""},
		{"for a minute", 0, nil, "n1", 4, time.Minute, ""},
		{"for longer", 0, nil, "n1", 4, time.Minute + ms, "longer than any write lease"},
		{"the owner has been silent for long, and here is a majority", stuckOwnerTimeout, nil, "n1", 4, d,
			"n1 has not renewed its write lease for 30s"},
		{"not yet so long", stuckOwnerTimeout - 100*ms, nil, "n1", 4, d, ""},
		{"silent for long, and no quorum here either", stuckOwnerTimeout, func(m *Machine, now Instant) {
			m.HandleResult(Op{Kind: Read, At: now}, Result{}, errNoAnswer, now)
		}, "n1", 4, d, ""},
		{"silent for long, and a quorum here of late", stuckOwnerTimeout, func(m *Machine, now Instant) {
			m.HandleResult(Op{Kind: Read, At: now}, Result{}, errNoAnswer, now)
			m.HandleResult(Op{Kind: Read, At: now}, Result{View: m.view}, nil, now)
		}, "n1", 4, d, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			m, now := newCandidate(c.since)
			if c.setup != nil {
				c.setup(m, now)
			}
			err := m.GrantOath(c.owner, c.epoch, c.d, now)
			if c.reason != "" {
				if err == nil || !strings.Contains(err.Error(), c.reason) || m.observe(now).oath != 0 {
					t.Errorf("got %v and an oath of %s, want %q and none", err, m.observe(now).oath, c.reason)
				}
				return
			}
			if want := c.d + Margin(c.d); err != nil || m.observe(now).oath != want {
				t.Errorf("got %v and an oath of %s, want %s", err, m.observe(now).oath, want)
			}
			if err := m.GrantOath(c.owner, c.epoch, time.Millisecond, now); err != nil || m.observe(now).oath < c.d {
				t.Errorf("a shorter oath replaces a longer one: %v, %s", err, m.observe(now).oath)
			}
		})
	}
}

func TestOathsNeverReopenGate(t *testing.T) {
	m, _, now := newOwnerMachine(Open, Primary)
	m.HandleResult(Op{Kind: Renew, At: now}, Result{}, errNoAnswer, now)
	requestedAt := now.Add(2 * time.Second)
	d, ok := m.NeedsOaths(requestedAt)
	if !ok || d != 2300*ms || m.HasOaths(requestedAt) {
		t.Fatalf("without a quorum the owner asks %t for %s, agreed %t", ok, d, m.HasOaths(requestedAt))
	}
	m.RecordOaths(requestedAt, d, requestedAt.Add(200*ms))
	if w := m.Desired(requestedAt.Add(200 * ms)); w.Mode != ModeOwner ||
		w.Until != requestedAt.Add(d) || !m.HasOaths(requestedAt.Add(200*ms)) {
		t.Errorf("agreed by all, the kernel is to pass %s until %s after the question", w.Mode, w.Until.Sub(requestedAt))
	}
	end := requestedAt.Add(d)
	if _, ok := m.NeedsOaths(end); ok || m.HasOaths(end) {
		t.Error("an owner asks, or counts on an agreement, whose gate has shut")
	}
	m.RecordOaths(requestedAt.Add(d-ms), d, end)
	if w := m.Desired(end); w.Mode != ModeUnchanged || m.HasOaths(end) {
		t.Errorf("an agreement that comes too late makes the kernel pass %s", w.Mode)
	}
}

// An owner renews again immediately if its own earlier renewal was applied late and changed the record.
func TestRenewalRetriesAfterConflict(t *testing.T) {
	m, v, now := newOwnerMachine(Open, Primary)
	now = now.Add(m.timers.RenewInterval)
	op, reason := m.NextOp(now)
	if op.Kind != Renew {
		t.Fatalf("the owner sends %q: %s", op.Kind, reason)
	}
	late := *v.Record
	late.Seq++
	v.Record, v.RecordRev = &late, v.RecordRev+1
	now = now.Add(ms)
	m.HandleResult(op, Result{View: v}, nil, now)
	op, reason = m.NextOp(now)
	if op.Kind != Renew || *op.Record != v.RecordRev || op.Put.Seq != late.Seq+1 {
		t.Errorf("then it sends %q of seq %d: %s", op.Kind, op.Put.Seq, reason)
	}
}

// The gate polls etcd frequently only outside the steady state.
func TestOwnerReadsOnceOnRequest(t *testing.T) {
	m, _, now := newOwnerMachine(Open, Primary)
	m.renewSentAt, m.readRequested = now, true
	for _, want := range []Kind{Read, None} {
		if op, reason := m.NextOp(now); op.Kind != want {
			t.Errorf("got %q (%s), want %q", op.Kind, reason, want)
		}
	}
}

func TestNextDue(t *testing.T) {
	const poll, renew = 100 * ms, 500 * ms
	loseQuorum := func(m *Machine, now Instant) {
		m.HandleResult(Op{Kind: Read, At: now}, Result{}, errors.New("no majority"), now)
	}
	for _, c := range []struct {
		name    string
		owner   string
		state   State
		process ProcessState
		setup   func(m *Machine, now Instant)
		after   time.Duration
	}{
		{"an owner that serves", "n1", Open, Primary, nil, renew},
		{"an owner to be restarted", "n1", Open, Primary, func(m *Machine, _ Instant) { m.Extend(time.Minute) }, poll},
		{"an owner without a majority", "n1", Open, Primary, loseQuorum, poll},
		{"an owner that is promoted", "n1", Promoting, Recovery, nil, poll},
		{"an owner without PostgreSQL", "n1", Open, Gone, nil, poll},
		{"a replica", "n2", Open, Recovery, nil, renew + poll},
		{"a replica without a majority", "n2", Open, Recovery, loseQuorum, poll},
		{"a replica of an owner that has shut", "n2", Closed, Recovery, nil, poll},
		{"a node that was cut off as a primary", "n2", Open, Primary, nil, poll},
	} {
		t.Run(c.name, func(t *testing.T) {
			m, v, now := newOwnerMachine(c.state, c.process)
			v.Record.Owner = c.owner
			if c.owner == m.self {
				m.renewSentAt = now
			}
			m.HandleResult(Op{Kind: Read, At: now}, Result{View: v}, nil, now)
			if c.setup != nil {
				c.setup(m, now)
			}
			if got := m.NextDue(now).Sub(now); got != c.after {
				t.Errorf("the next transaction goes out after %s, want %s", got, c.after)
			}
			late := now.Add(2 * renew) // no update since
			if got := m.NextDue(late).Sub(late); got != poll {
				t.Errorf("later it goes out after %s, want %s", got, poll)
			}
			if c.owner == m.self {
				return
			}
			expiry := now.Add(2300*ms + Margin(2300*ms))
			if got := m.NextDue(expiry.Add(-10 * ms)); got != expiry {
				t.Errorf("then it goes out %s after the promise is over, want 0", got.Sub(expiry))
			}
		})
	}
}

// Only a timely, plain renewal saves a non-owner its read.
func TestWatchEventReplacesRead(t *testing.T) {
	type update struct {
		Record
		rev   int64
		after time.Duration
	}
	for name, c := range map[string]struct {
		setup        func(*Machine, *update)
		replacesRead bool
	}{
		"the next beat":           {func(*Machine, *update) {}, true},
		"a later one":             {func(_ *Machine, n *update) { n.Seq, n.rev = 5, 20 }, true},
		"the one that was read":   {func(_ *Machine, n *update) { n.rev = 8 }, false},
		"an older one":            {func(_ *Machine, n *update) { n.rev = 7 }, false},
		"another owner":           {func(_ *Machine, n *update) { n.Owner = "n3" }, false},
		"another epoch":           {func(_ *Machine, n *update) { n.Epoch++ }, false},
		"a release":               {func(_ *Machine, n *update) { n.State = Closed }, false},
		"a longer promise":        {func(_ *Machine, n *update) { n.PromiseMS = 12000 }, false},
		"during a promotion":      {func(m *Machine, n *update) { m.view.Record.State, n.State = Promoting, Promoting }, false},
		"with contact":            {func(m *Machine, n *update) { m.view.Record.HeartbeatMS, n.HeartbeatMS = 600, 600 }, false},
		"its own":                 {func(m *Machine, n *update) { m.view.Record.Owner, n.Owner = "n1", "n1" }, false},
		"after this node slept":   {func(_ *Machine, n *update) { n.after = 2 * time.Second }, false},
		"long after a read":       {func(m *Machine, _ *update) { m.lastRead = m.lastRead.Add(-maxReadInterval) }, false},
		"after a read that fails": {func(m *Machine, _ *update) { m.HandleResult(Op{Kind: Read}, Result{}, errNoAnswer, m.seenAt) }, false},
		"beside a new heart":      {func(m *Machine, _ *update) { m.SetHeartbeatStatus(HeartbeatStatus{}, m.seenAt) }, false},
		"from a damaged member":   {func(m *Machine, _ *update) { m.Distrust("it differs") }, false},
		"before there was one":    {func(m *Machine, _ *update) { m.view.Record = nil }, false},
	} {
		t.Run(name, func(t *testing.T) {
			m, v, read := newOwnerMachine(Open, Recovery)
			v.Record.Owner = "n2"
			m.SetHeartbeatStatus(HeartbeatStatus{Ready: true}, read)
			n := update{*v.Record, v.RecordRev + 1, m.timers.RenewInterval}
			n.Seq++
			c.setup(m, &n)
			now, seen, rev := read.Add(n.after), read, v.RecordRev
			if c.replacesRead {
				seen, rev = now, n.rev
			}
			if got := m.HandleWatchEvent(n.Record, n.rev, now); got != c.replacesRead || m.seenAt != seen || m.view.RecordRev != rev {
				t.Errorf("it stands for a read: %t; revision %d was seen %s ago", got, m.view.RecordRev, now.Sub(m.seenAt))
			}
			if o, ok := m.heartbeatConfig(now); ok && o.ReadAt.Mono > read.Mono {
				t.Error("the heart is told of a read that there was not")
			}
		})
	}
}

// An owner that abandoned a promotion retries if no other node takes over.
func TestAbandonedPromotionIsRetried(t *testing.T) {
	m, v, now := newOwnerMachine(Promoting, Recovery)
	v.HasSuccessor = true
	kinds := map[Kind]time.Duration{}
	for start := now; now.Sub(start) < 7*m.timers.RemedyDelay; now = now.Add(m.timers.PollInterval) {
		m.SetLocal(LocalState{At: now, Process: Recovery, Timeline: 1, PatroniUp: true})
		m.ConfirmApply(m.Desired(now))
		op, _ := m.NextOp(now)
		if op.Kind == None {
			continue
		}
		if op.Kind != Read {
			v.Record, v.RecordRev = &op.Put, v.RecordRev+1
		}
		if op.Kind == Release || len(kinds) > 0 {
			if _, seen := kinds[op.Kind]; !seen {
				kinds[op.Kind] = now.Sub(start)
			}
		}
		m.HandleResult(op, Result{Committed: true, View: v}, nil, now)
	}
	if at := kinds[Release]; at < 3*m.timers.RemedyDelay {
		t.Errorf("it gives up after %s", at)
	}
	if at := kinds[Renew]; at < 6*m.timers.RemedyDelay || v.Record.State != Promoting {
		t.Errorf("it tries again after %s; the record says %s", at, v.Record.State)
	}
	if ok, reason := m.Admit(now); !ok {
		t.Errorf("it is not admitted then: %s", reason)
	}
}

func TestPromotionIsLimitedByProgress(t *testing.T) {
	m, _, now := newOwnerMachine(Promoting, Recovery)
	m.view.HasSuccessor = true
	for _, step := range []struct {
		seconds  int
		advances bool
		want     remedy
	}{{600, true, remedyNone}, {3, false, remedyRestartPatroni}, {6, false, remedyAbandonPromotion}} {
		for range step.seconds {
			now = now.Add(time.Second)
			m.SetLocal(LocalState{At: now, Process: Recovery, PatroniUp: true, PromotionAdvanced: step.advances})
		}
		o := m.observe(now)
		if got, _ := decideRemedy(o, 0, 0); got != step.want || (releaseReason(o) != "") != (got == remedyAbandonPromotion) {
			t.Errorf("%+v: remedy %q, release %q", step, got, releaseReason(o))
		}
	}
}
