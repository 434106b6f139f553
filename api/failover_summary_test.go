package api

import (
	"strings"
	"testing"
	"time"

	"pgha/internal/gate"
)

func TestFailoverSummary(t *testing.T) {
	now := time.Now()
	const none = "No acknowledged commit was lost."
	loss := func(l gate.Loss) func(*Status) { return func(s *Status) { s.Gate.Failovers[0].Loss = l } }
	for _, tc := range []struct {
		name   string
		change func(*Status)
		want   string
	}{
		{"proven", loss(gate.LossNone), "Failed over from n1 to n2 at " + TargetTime(now.Add(3*time.Second)) + ", in 3.0 s. " + none},
		{"after a release", func(s *Status) {
			s.Gate.Failovers[0] = gate.Failover{At: now, Epoch: s.Gate.Epoch, Kind: gate.Takeover, To: "n2", Promote: time.Second}
		}, "; the promotion took 1.0 s."},
		{"drill", func(s *Status) { s.Gate.Failovers[0].Drill = true },
			"Drill: failed over from n1 to n2 at " + TargetTime(now.Add(3*time.Second)) + ", in 3.0 s. " + none},
		{"asynchronous", loss(gate.LossAsync), "may have been lost: replication was asynchronous"},
		{"forced", loss(gate.LossForced), "may have been lost: the promotion was forced"},
		{"unsafe settings", loss(gate.LossUnsafeSettings), "may have been lost: n1 had settings"},
		{"unknown settings", loss(gate.LossUnknownSettings), "may have been lost only if"},
		{"unknown settings of a node that has rejoined", func(s *Status) {
			loss(gate.LossUnknownSettings)(s)
			s.Members = []MemberStatus{{Name: "n1", Postgres: Replica}}
		}, "n2 was in sync, and n1 has rejoined."},
		{"unverified", loss(gate.LossUnverified), "may have been lost: there is no record"},
		{"older version", loss(""), "may have been lost: there is no record"},
		{"earlier loss", func(s *Status) { s.Gate.Failovers = append(s.Gate.Failovers, gate.Failover{At: now}) }, none + " Earlier"},
		{"switchover", func(s *Status) { s.Gate.Failovers[0].Planned = true }, ""},
		{"switched back", func(s *Status) { s.Leader = "n1" }, none + " A later switchover made n1 the primary."},
		{"long ago", func(s *Status) { s.At = now.Add(25 * time.Hour) }, ""},
		{"no primary", func(s *Status) { s.Leader = "" }, ""},
		{"newer one not recorded", func(s *Status) { s.Gate.Epoch++ }, ""},
		{"no gate", func(s *Status) { s.Gate = nil }, ""},
	} {
		s := Status{At: now, Leader: "n2", Gate: &GateStatus{Failovers: []gate.Failover{
			{At: now, From: "n1", To: "n2", Fence: 3 * time.Second, Loss: gate.LossNone}}}}
		tc.change(&s)
		got := s.FailoverSummary()
		if !strings.Contains(got, tc.want) || tc.want == "" && got != "" || strings.Contains(got, none) != strings.Contains(tc.want, none) {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.want)
		}
	}
}
