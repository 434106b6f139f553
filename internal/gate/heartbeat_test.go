package gate

import (
	"slices"
	"testing"
	"time"
)

var t0 = Instant{Mono: time.Hour, Wall: int64(time.Hour)}

func TestHeartbeatGrantAndRevoke(t *testing.T) {
	const c = 600 * ms
	grantExpiry := c + Margin(c)
	// n2 started two seconds ago and knows revision 40.
	newMachine := func() *HeartbeatMachine {
		h := NewHeartbeatMachine("n2", t0.Add(-2*time.Second))
		h.Configure(HeartbeatConfig{At: t0.Add(-time.Second), Owner: "n1", Rev: 40, ReadAt: t0.Add(-time.Second)})
		h.maxRevokedRev, h.nextTick = 30, t0 // it was never suspended
		return h
	}
	requestedAgo := func(ago time.Duration) func(h *HeartbeatMachine) {
		return func(h *HeartbeatMachine) { h.Grant("n1", 40, c, t0.Add(-ago)) }
	}
	for _, tc := range []struct {
		name    string
		setup   func(h *HeartbeatMachine)
		rev     int64
		d       time.Duration
		grants  bool // a lease of d for rev
		revokes bool
		left    time.Duration // returned by Revoke
	}{
		{"a newer record", func(*HeartbeatMachine) {}, 40, c, true, true, 0},
		{"one that it has closed", func(h *HeartbeatMachine) { h.Revoke("n1", 40, c, t0) }, 40, c, false, true, 0},
		{"one after that", func(h *HeartbeatMachine) { h.Revoke("n1", 40, c, t0) }, 41, c, true, true, 0},
		{"one before that", func(h *HeartbeatMachine) { h.Revoke("n1", 40, c, t0) }, 39, c, false, true, 0},
		{"a late question to close an older one opens nothing",
			func(h *HeartbeatMachine) { h.Revoke("n1", 40, c, t0); h.Revoke("n1", 35, c, t0) }, 40, c, false, true, 0},
		{"the longest time", func(*HeartbeatMachine) {}, 40, MaxHeartbeatTTL, true, true, 0},
		{"a longer one", func(*HeartbeatMachine) {}, 40, MaxHeartbeatTTL + 1, false, true, 0},
		{"no time", func(*HeartbeatMachine) {}, 40, 0, false, true, 0},
		{"the owner was heard just now", requestedAgo(359 * ms), 40, c, true, false, 0},
		{"the owner was heard a while ago", requestedAgo(360 * ms), 40, c, true, true, grantExpiry - 360*ms},
		{"what it answered is just over", requestedAgo(grantExpiry), 40, c, true, true, 0},
		{"another owner was heard just now", func(h *HeartbeatMachine) { h.Grant("n3", 40, c, t0) }, 40, c, true, true, grantExpiry},
		{"it has just been stopped itself", func(h *HeartbeatMachine) { h.Tick(t0.Add(maxTickDelay)) }, 40, c, true, false, 0},
		{"it has begun and read nothing", func(h *HeartbeatMachine) {
			*h = *NewHeartbeatMachine("n2", t0.Add(-time.Second))
			h.nextTick = t0
		}, 40, c, false, false, 0},
		{"it has begun, and the record was read before", func(h *HeartbeatMachine) {
			*h = *NewHeartbeatMachine("n2", t0.Add(-time.Second))
			h.nextTick = t0
			h.Configure(HeartbeatConfig{At: t0, Rev: 40, ReadAt: t0.Add(-time.Second - 1)})
		}, 41, c, false, false, 0},
		{"it has begun, and may have closed the present record", func(h *HeartbeatMachine) {
			*h = *NewHeartbeatMachine("n2", t0.Add(-time.Second))
			h.nextTick = t0
			h.Configure(HeartbeatConfig{At: t0, Rev: 40, ReadAt: t0.Add(-time.Second)})
		}, 40, c, false, true, MaxHeartbeatTTL + Margin(MaxHeartbeatTTL) - time.Second},
		{"it has begun, and there is a newer record", func(h *HeartbeatMachine) {
			*h = *NewHeartbeatMachine("n2", t0.Add(-time.Second))
			h.nextTick = t0
			h.Configure(HeartbeatConfig{At: t0, Rev: 40, ReadAt: t0.Add(-time.Second)})
		}, 41, c, true, true, MaxHeartbeatTTL + Margin(MaxHeartbeatTTL) - time.Second},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h := newMachine()
			tc.setup(h)
			if left, ok := h.Revoke("n1", 1, c, h.nextTick); ok != tc.revokes || left != tc.left {
				t.Errorf("closes: %t, %s left; want %t, %s", ok, left, tc.revokes, tc.left)
			}
			if got := h.Grant("n1", tc.rev, tc.d, h.nextTick); got != tc.grants {
				t.Errorf("answers %t, want %t", got, tc.grants)
			}
		})
	}
}

func TestHeartbeatRenewal(t *testing.T) {
	cfg := HeartbeatConfig{At: t0, Owner: "n1", Rev: 40, ReadAt: t0, Peers: []string{"n2", "w"},
		TTL: 600 * ms, Until: t0.Add(2 * time.Second)}
	for _, tc := range []struct {
		name     string
		setup    func(o *HeartbeatConfig)
		requests bool
		peer     string
		sent     time.Duration // after t0
		now      time.Duration
		until    time.Duration // 0 = the grant is ignored
	}{
		{"an answer counts from before the question", func(*HeartbeatConfig) {}, true, "w", 0, 50 * ms, 600 * ms},
		{"one that comes too late", func(*HeartbeatConfig) {}, true, "w", 0, 600 * ms, 0},
		{"one of a member that it was not to ask", func(*HeartbeatConfig) {}, true, "n3", 0, 50 * ms, 0},
		{"another is the owner", func(o *HeartbeatConfig) { o.Owner = "n2" }, false, "w", 0, 50 * ms, 0},
		{"its daemon has been gone for a promise", func(*HeartbeatConfig) {}, false, "w", 2 * time.Second, 2050 * ms, 2600 * ms},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h, o := NewHeartbeatMachine("n1", t0.Add(-time.Minute)), cfg
			tc.setup(&o)
			h.Configure(o)
			h.Configure(HeartbeatConfig{At: t0.Add(-1), Owner: "n3"}) // stale, from an earlier daemon
			if peers, _ := h.RenewTargets(t0.Add(tc.sent)); (len(peers) > 0) != tc.requests {
				t.Errorf("asks %v, want that to be %t", peers, tc.requests)
			}
			until, ok := h.HandleGrant(tc.peer, t0.Add(tc.sent), o.TTL, t0.Add(tc.now))
			if ok != (tc.until > 0) || ok && until != t0.Add(tc.until) {
				t.Errorf("the gate is open until %s after, %t; want %s", until.Sub(t0), ok, tc.until)
			}
		})
	}
}

func TestRevocationNeedsAllPeers(t *testing.T) {
	h := NewHeartbeatMachine("n2", t0.Add(-time.Minute))
	h.Configure(HeartbeatConfig{At: t0, Owner: "n1", Rev: 40, ReadAt: t0, Peers: []string{"n2", "w"}, TTL: 600 * ms, Revoke: true})
	h.maxRevokedRev, h.nextTick = 39, t0
	h.Grant("n1", 40, 600*ms, t0)
	step := func(after time.Duration, wantTargets []string, wantRevoked int64) {
		t.Helper()
		h.nextTick = t0.Add(after)
		if peers, _ := h.RevokeTargets(t0.Add(after)); !slices.Equal(peers, wantTargets) {
			t.Errorf("after %s it asks %v, want %v", after, peers, wantTargets)
		}
		if got := h.RevokedRev(); got != wantRevoked {
			t.Errorf("after %s the record %d is closed, want %d", after, got, wantRevoked)
		}
	}
	step(359*ms, nil, 0)
	step(360*ms, []string{"w"}, 0)
	step(380*ms, nil, 0)
	step(410*ms, []string{"w"}, 0) // retry: no reply came
	h.HandleRevoked("w", 40, 100*ms, t0.Add(411*ms))
	step(510*ms, nil, 0)
	step(511*ms, []string{"w"}, 0)
	h.HandleRevoked("w", 40, 0, t0.Add(512*ms))
	step(715*ms, nil, 0) // its own grant has not expired
	step(716*ms, nil, 40)
	h.Configure(HeartbeatConfig{At: t0.Add(717 * ms), Owner: "n1", Rev: 41, ReadAt: t0,
		Peers: []string{"n2", "w"}, TTL: 600 * ms, Revoke: true})
	h.HandleRevoked("w", 40, 0, t0.Add(718*ms)) // late
	step(718*ms, []string{"w"}, 0)
}

func TestHeartbeatLeaseActivation(t *testing.T) {
	responsive := []string{"n2", "w"}
	for _, tc := range []struct {
		name       string
		setup      func(m *Machine, now Instant)
		required   bool // by the kernel
		advertised bool // in the record
	}{
		{"all is well", func(*Machine, Instant) {}, true, true},
		{"another profile", func(m *Machine, _ Instant) { m.SetTimers(TimersFor("fast")) }, false, false},
		{"nobody answers", func(m *Machine, now Instant) { m.SetHeartbeatStatus(HeartbeatStatus{ConfigAt: now, Ready: true}, now) },
			false, false},
		{"no heart", func(m *Machine, now Instant) { m.SetHeartbeatStatus(HeartbeatStatus{}, now) }, false, false},
		{"the last answer is too old for a commit to come first",
			func(m *Machine, now Instant) { m.heartbeat.status.Until = now.Add(300*ms - 1) }, false, false},
		{"it is just young enough", func(m *Machine, now Instant) { m.heartbeat.status.Until = now.Add(300 * ms) }, true, true},
		{"the heart does not follow yet", func(m *Machine, _ Instant) { m.heartbeat.effectiveAt = Instant{} }, false, false},
		{"another may still hold the gate open",
			func(m *Machine, now Instant) { m.heartbeat.effectiveAt = now.Add(-716*ms + 1) }, false, false},
		{"it has just ended", func(m *Machine, now Instant) { m.heartbeat.effectiveAt = now.Add(-716 * ms) }, true, true},
		{"the kernel does not need it yet", func(m *Machine, _ Instant) { m.heartbeat.enforced = false }, true, false},
		{"the kernel was asked for something else",
			func(m *Machine, now Instant) { m.BeginApply(DesiredState{Mode: ModeUnchanged}) }, true, false},
		{"the kernel has refused", func(m *Machine, now Instant) { m.ApplyFailed(DesiredState{Mode: ModeOwner, RequireHeartbeat: true}) },
			false, false},
		{"a longer promise is wanted", func(m *Machine, _ Instant) { m.Extend(12 * time.Second) }, false, false},
		{"it was given, and the daemon lives on", func(m *Machine, _ Instant) {
			m.Extend(12 * time.Second)
			m.extension = 0
			m.CancelExtend()
		}, true, true},
		{"a record that tells of it may have been committed, and nobody answers", func(m *Machine, now Instant) {
			m.heartbeat.advertised = true
			m.SetHeartbeatStatus(HeartbeatStatus{ConfigAt: now, Ready: true}, now)
		}, true, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			m, _, now := newOwnerMachine(Open, Primary)
			m.SetTimers(TimersFor("instant"))
			m.SetHeartbeatStatus(HeartbeatStatus{ConfigAt: now, Ready: true, Responsive: responsive}, now)
			later := now.Add(time.Second)
			m.SetHeartbeatStatus(HeartbeatStatus{ConfigAt: now, Ready: true, Responsive: responsive, Until: later.Add(550 * ms)}, later)
			m.ConfirmApply(DesiredState{Mode: ModeOwner, RequireHeartbeat: true, Until: m.leaseExpiry})
			tc.setup(m, later)
			if w := m.Desired(later); w.Mode != ModeOwner || w.RequireHeartbeat != tc.required {
				t.Errorf("the kernel is to pass %s, with contact %t; want %t", w.Mode, w.RequireHeartbeat, tc.required)
			}
			op, why := m.NextOp(later)
			if op.Kind != Renew {
				t.Fatalf("the owner sends %q: %s", op.Kind, why)
			}
			want := ""
			if tc.advertised {
				want = "n2,w"
			}
			if op.Put.HeartbeatPeers != want || (op.Put.HeartbeatMS == 600) != tc.advertised {
				t.Errorf("the record names %q for %d ms, want %q", op.Put.HeartbeatPeers, op.Put.HeartbeatMS, want)
			}
		})
	}
}

func TestHeartbeatRequiredUntilFallbackCommits(t *testing.T) {
	m, v, now := newOwnerMachine(Open, Primary)
	m.heartbeat.advertised = true
	renewal := Op{Kind: Renew, At: now, Put: *v.Record}
	for _, step := range []struct {
		name string
		do   func()
		want bool
	}{
		{"a beat without an answer", func() { m.HandleResult(renewal, Result{}, errNoAnswer, now) }, true},
		{"a read", func() { m.HandleResult(Op{Kind: Read, At: now}, Result{View: v}, nil, now) }, true},
		{"a beat that something else came before", func() { m.HandleResult(renewal, Result{View: v}, nil, now) }, true},
		{"a beat", func() { m.HandleResult(renewal, Result{Committed: true, View: v}, nil, now) }, false},
	} {
		if step.do(); m.Desired(now).RequireHeartbeat != step.want {
			t.Errorf("after %s the kernel needs contact: %t", step.name, !step.want)
		}
	}
}
