package gate

import (
	"testing"
	"time"
)

func TestIsBarredBySite(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*observation)
		barred bool
	}{
		"remote replica":               {func(*observation) {}, true},
		"active site":                  {func(o *observation) { o.remote = false }, false},
		"synchronous standby":          {func(o *observation) { o.view.Sync.Standbys = []string{"b"} }, false},
		"leader of the sync key":       {func(o *observation) { o.view.Sync.Leader = "b" }, false},
		"stale sync key in async mode": {func(o *observation) { o.view.Sync.Leader, o.view.Synchronous = "b", false }, true},
		"owner":                        {func(o *observation) { o.view.Record.Owner = "b" }, false},
		"no record":                    {func(o *observation) { o.view.Record = nil }, true},
	} {
		o := eligibleCandidate()
		o.remote, o.view.Sync.Standbys = true, nil
		if c.change(&o); isBarredBySite(o) != c.barred {
			t.Errorf("%s: want barred=%t", name, c.barred)
		}
	}
}

func TestOwnerDuringSiteMove(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Machine)
		next   Kind
		sealed bool
	}{
		"sealed":            {func(*Machine) {}, Renew, true},
		"cancelled restart": {(*Machine).CancelExtend, Renew, true},
		"unsealed":          {func(m *Machine) { m.Seal(0) }, Renew, false},
		"PostgreSQL stops":  {func(m *Machine) { m.local.Process, m.kernelClosed = Gone, true }, Read, false},
		"superseded":        {func(m *Machine) { m.SetSuperseded(true) }, Read, false},
	} {
		o := eligibleCandidate()
		m := NewMachine("a", o.timers, Instant{})
		m.SetLocal(LocalState{At: o.now, Process: Primary})
		m.HandleResult(Op{Kind: Read, At: o.now}, Result{View: o.view}, nil, o.now)
		m.Seal(time.Minute)
		c.change(m)
		op, _ := m.NextOp(o.now)

		if op.Kind != c.next || op.Put.IsSealed() != c.sealed || m.IsSealed() ||
			c.sealed && (op.openFor != time.Minute || !m.heartbeat.exiting) {
			t.Errorf("%s: %+v", name, op)
		}
	}
}

func TestReplicaUnderSealedRecord(t *testing.T) {
	o := eligibleCandidate()
	o.view.Record.PromiseMS, o.recordAge, o.revoked = SealedPromise.Milliseconds(), SealedPromise/2, true
	if ok, reason := decideTakeover(o, 0); ok || reason != "a has sealed its write lease for a site move" {
		t.Errorf("takeover: %t, %s", ok, reason)
	}
	m, h := NewMachine("b", o.timers, Instant{}), NewHeartbeatMachine("b", o.now)
	m.HandleResult(Op{Kind: Read, At: o.now}, Result{View: o.view}, nil, o.now)
	cfg, _ := m.NextHeartbeatConfig(o.now)
	if h.Configure(cfg); h.Grant("a", o.view.RecordRev+1000, 600*ms, o.now) {
		t.Error("a new heartbeat process grants a lease for a revision of the next generation")
	}
}

func TestOutageStartsBeforeRecovery(t *testing.T) {
	var start Instant
	for owner, want := range map[string]time.Duration{"n1": time.Hour + time.Second, "n2": time.Second} {
		trace, m := failoverTracer{self: "r1"}, &Machine{seenAt: start, view: View{Record: &Record{Owner: "n1", Epoch: 1, State: Open}}}
		trace.recordResponse(response{}, m, m.seenAt)
		m.seenAt, m.view.Record = start.Add(time.Hour), &Record{Owner: owner, Epoch: 2, State: Promoting}
		trace.recordResponse(response{}, m, m.seenAt)
		trace.recordSend(Op{Kind: Claim, At: m.seenAt.Add(time.Second), Put: Record{Owner: "r1", Epoch: 3}}, m)
		if got := trace.f.Total(); got != want {
			t.Errorf("takeover from %s: got %s, want %s", owner, got, want)
		}
	}
}
