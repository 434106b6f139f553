package api

import (
	"testing"
	"time"

	"pgha/internal/gate"
	"pgha/internal/model/cluster"
)

// takeover describes the replica b of a lost primary a twice: for the gate, and for the prediction.
type takeover struct {
	machine *gate.Machine
	view    gate.View
	local   gate.LocalState

	succession Succession
	replica    MemberStatus
}

func newTakeover() *takeover {
	end := gate.Position{Timeline: 5, LSN: 900}
	record := gate.Record{Owner: "a", LastOpened: "a", PromiseMS: 2300, State: gate.Open, Acked: gate.Watermark{Position: end, History: 1}}
	return &takeover{
		machine: gate.NewMachine("b", gate.TimersFor("fast"), gate.Instant{}),
		view: gate.View{Record: &record, RecordRev: 8, Leader: "a", Lease: 7, History: 1, Timeline: 5, Optime: 1000, MaxLag: 100,
			Synchronous: true, Sync: gate.Sync{Leader: "a", Standbys: []string{"b"}}},
		local:      gate.LocalState{Process: gate.Recovery, Timeline: 5, Received: 900, WAL: end, StreamedAt: time.Hour, PatroniUp: true},
		succession: Succession{Primary: "a", MaxLag: 100},
		replica: MemberStatus{Name: "b", Role: cluster.RoleData, Reachable: true, Postgres: Replica,
			Timeline: 5, LagBytes: 100, Sync: true},
	}
}

// run lets the gate read an unchanged record until it takes over, or well beyond the write lease.
func (t *takeover) run() (bool, string) {
	now := gate.Instant{Mono: time.Hour, Wall: int64(time.Hour)}
	for end := now.Add(5 * time.Second); ; now = now.Add(100 * time.Millisecond) {
		t.local.At = now
		t.machine.SetLocal(t.local)
		t.machine.HandleResult(gate.Op{Kind: gate.Read, At: now}, gate.Result{View: t.view}, nil, now)
		if op, reason := t.machine.NextOp(now); op.Kind == gate.Takeover || now == end {
			return op.Kind == gate.Takeover, reason
		}
	}
}

// TestPredictionMatchesGate tries every combination of the facts.
func TestPredictionMatchesGate(t *testing.T) {
	facts := []struct {
		name  string
		apply func(*takeover)
	}{
		{"asynchronous", func(c *takeover) { c.view.Synchronous, c.succession.Async = false, true }},
		{"paused", func(c *takeover) { c.view.Paused, c.succession.Paused = true, true }},
		{"nofailover", func(c *takeover) { c.view.NoFailover, c.replica.NoFailover = true, true }},
		{"stopped", func(c *takeover) { c.local.Process, c.replica.Postgres = gate.Gone, "" }},
		{"not in sync", func(c *takeover) { c.view.Sync.Standbys, c.replica.Sync = nil, false }},
		{"another timeline", func(c *takeover) { c.local.Timeline, c.replica.Timeline = 4, 4 }},
		{"one byte too far behind", func(c *takeover) { c.local.Received, c.replica.LagBytes = 899, 101 }},
		{"not streaming", func(c *takeover) { c.local.StreamedAt, c.replica.NotStreaming = 0, true }},
		{"behind the watermark", func(c *takeover) { c.local.WAL.Timeline, c.replica.LacksCommits = 4, true }},
		{"damaged", func(c *takeover) { c.replica.Data.Reported = "invalid page" }},
		{"etcd differs", func(c *takeover) { c.machine.Distrust("differs"); c.replica.EtcdDiffers = true }},
		{"etcd may differ", func(c *takeover) { c.machine.DeferOwnership("unsure"); c.replica.EtcdUnsure = true }},
		{"remote", func(c *takeover) { c.machine.SetRemote(true); c.view.Sync.Standbys, c.replica.Remote = nil, true }},
	}
	for combination := range 1 << len(facts) {
		c := newTakeover()
		var names []string
		for i, fact := range facts {
			if combination>>i&1 == 1 {
				fact.apply(c)
				names = append(names, fact.name)
			}
		}
		c.succession.Members = []MemberStatus{{Name: "a", Timeline: 5}, c.replica}
		successor, refusal := c.succession.Predict()
		if takesOver, reason := c.run(); takesOver != (successor == "b") {
			t.Fatalf("%q: predicted %q (%s), but the gate says: %s", names, successor, refusal, reason)
		}
	}
}
