package node

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgha/internal/gate"
	"pgha/internal/pg/postgres"
)

func TestActivityDetection(t *testing.T) {
	primary := Sample{
		Owner: "n1", Epoch: 3, State: gate.Open, Leader: "n1",
		Kind: postgres.Primary, PID: 7, Standbys: []string{"n2", "n3"}, Position: 100,
	}
	replica := Sample{Owner: "n1", Epoch: 3, State: gate.Open, Leader: "n1",
		Kind: postgres.Recovery, PID: 8, Following: true, Position: 100}
	witness := Sample{Leader: "n1"}
	for _, tc := range []struct {
		name   string
		prev   Sample
		change func(*Sample)
		want   bool
	}{
		{"nothing, on the primary", primary, func(*Sample) {}, false},
		{"nothing, on a replica", replica, func(*Sample) {}, false},
		{"nothing, on a witness", witness, func(*Sample) {}, false},
		{"commits", primary, func(s *Sample) { s.Position++; s.CommitsWaiting = true }, false},
		{"another standby", primary, func(s *Sample) { s.Standbys = []string{"n4", "n3", "n2"} }, false},
		{"another owner", replica, func(s *Sample) { s.Owner = "n2" }, true},
		{"the same owner anew", replica, func(s *Sample) { s.Epoch++ }, true},
		{"the owner shuts its gate", replica, func(s *Sample) { s.State = gate.Closed }, true},
		{"another leader", witness, func(s *Sample) { s.Leader = "n2" }, true},
		{"a beat is late", replica, func(s *Sample) { s.Late = true }, true},
		{"a promotion", replica, func(s *Sample) { s.Kind = postgres.Primary }, true},
		{"another postmaster", primary, func(s *Sample) { s.PID++ }, true},
		{"PostgreSQL ends", primary, func(s *Sample) { s.Kind, s.PID = postgres.Gone, 0 }, true},
		{"PostgreSQL does not answer", primary, func(s *Sample) { s.Kind = postgres.Unknown }, true},
		{"a replica is cut off from its primary", replica, func(s *Sample) { s.Following = false }, true},
		{"a replica has gone", primary, func(s *Sample) { s.Standbys = []string{"n2"} }, true},
		{"a member is silent", witness, func(s *Sample) { s.Unreachable = 1 }, true},
	} {
		cur := tc.prev
		tc.change(&cur)
		if reason := activity(tc.prev, cur); (reason != "") != tc.want {
			t.Errorf("%s: %q, want unrest %t", tc.name, reason, tc.want)
		}
	}
	// A fault counts as activity for as long as it lasts.
	for _, s := range []Sample{{Late: true}, {Unreachable: 1}, {Kind: postgres.Gone},
		{Kind: postgres.Starting, PID: 7}, {Kind: postgres.Recovery, PID: 7}} {
		if activity(s, s) == "" {
			t.Errorf("%+v counts as quiet", s)
		}
	}
}

func TestPollIntervalChoice(t *testing.T) {
	const long = time.Hour
	for _, tc := range []struct {
		name                      string
		poll                      PollInterval
		sinceActivity, sinceWrite time.Duration
		active                    bool
	}{
		{"all is quiet", PostgresPollInterval, long, long, false},
		{"something has just happened", PostgresPollInterval, 0, long, true},
		{"it has not settled yet", ReportInterval, idleDelay - 1, long, true},
		{"it has settled", ReportInterval, idleDelay, long, false},
		{"there was a commit just now: its standby may be lost", PostgresPollInterval, long, 0, true},
		{"there was one before", PostgresPollInterval, long, writeIdleDelay, false},
		{"commits need no reports", ReportInterval, long, 0, false},
	} {
		want := tc.poll.idle
		if tc.active {
			want = tc.poll.active
		}
		if got := tc.poll.choose(tc.sinceActivity, tc.sinceWrite); got != want {
			t.Errorf("%s: every %s, want %s", tc.name, got, want)
		}
	}
}

func TestPacerSpeedsUpOnActivity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var notified []bool
		p := Pacer{OnIdleChange: func(idle bool) { notified = append(notified, idle) }}
		if got := p.Interval(PostgresPollInterval); got != PostgresPollInterval.idle {
			t.Errorf("nothing has ever happened: every %s", got)
		}
		if last := time.Now().Add(-LivenessInterval.active); p.IsDue(LivenessInterval, last) {
			t.Error("a look is due in the quick rhythm while all is quiet")
		}
		p.Observe(Sample{Position: 1})
		if got := p.Interval(PostgresPollInterval); got != PostgresPollInterval.active ||
			p.Interval(ReportInterval) != ReportInterval.idle {
			t.Errorf("there was a commit: a look every %s, a report every %s", got, p.Interval(ReportInterval))
		}
		p.Observe(Sample{Leader: "n1"})
		if got := p.Interval(ReportInterval); got != ReportInterval.active {
			t.Errorf("there is another leader: every %s", got)
		}
		if last := time.Now().Add(-LivenessInterval.active); !p.IsDue(LivenessInterval, last) {
			t.Error("no look is due after the quick rhythm's time")
		}
		p.MarkActive()
		if !slices.Equal(notified, []bool{true, false}) {
			t.Errorf("told that all is quiet: %v", notified)
		}
	})
}
