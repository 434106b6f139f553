package node

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgha/internal/gate"
	"pgha/internal/pg/postgres"
)

// Each of these has a node look often again.
func TestUnrest(t *testing.T) {
	primary := Sight{
		Owner: "n1", Epoch: 3, State: gate.Open, Leader: "n1",
		Kind: postgres.Primary, PID: 7, Standbys: []string{"n2", "n3"}, Position: 100,
	}
	replica := Sight{Owner: "n1", Epoch: 3, State: gate.Open, Leader: "n1", Kind: postgres.Recovery, PID: 8, Follows: true, Position: 100}
	witness := Sight{Leader: "n1"}
	for _, tc := range []struct {
		name   string
		was    Sight
		change func(*Sight)
		want   bool
	}{
		{"nothing, on the primary", primary, func(*Sight) {}, false},
		{"nothing, on a replica", replica, func(*Sight) {}, false},
		{"nothing, on a witness", witness, func(*Sight) {}, false},
		{"commits", primary, func(s *Sight) { s.Position++; s.Waiting = true }, false},
		{"another standby", primary, func(s *Sight) { s.Standbys = []string{"n4", "n3", "n2"} }, false},
		{"another owner", replica, func(s *Sight) { s.Owner = "n2" }, true},
		{"the same owner anew", replica, func(s *Sight) { s.Epoch++ }, true},
		{"the owner shuts its gate", replica, func(s *Sight) { s.State = gate.Shut }, true},
		{"another leader", witness, func(s *Sight) { s.Leader = "n2" }, true},
		{"a beat is late", replica, func(s *Sight) { s.Late = true }, true},
		{"a promotion", replica, func(s *Sight) { s.Kind = postgres.Primary }, true},
		{"another postmaster", primary, func(s *Sight) { s.PID++ }, true},
		{"PostgreSQL ends", primary, func(s *Sight) { s.Kind, s.PID = postgres.Gone, 0 }, true},
		{"PostgreSQL does not answer", primary, func(s *Sight) { s.Kind = postgres.Unknown }, true},
		{"a replica is cut off from its primary", replica, func(s *Sight) { s.Follows = false }, true},
		{"a replica has gone", primary, func(s *Sight) { s.Standbys = []string{"n2"} }, true},
		{"a member is silent", witness, func(s *Sight) { s.Silent = 1 }, true},
	} {
		is := tc.was
		tc.change(&is)
		if why := unrest(tc.was, is); (why != "") != tc.want {
			t.Errorf("%s: %q, want unrest %t", tc.name, why, tc.want)
		}
	}
	// What is amiss is so for as long as it lasts, not only when it begins.
	for _, s := range []Sight{{Late: true}, {Silent: 1}, {Kind: postgres.Gone}, {Kind: postgres.Starting, PID: 7}, {Kind: postgres.Recovery, PID: 7}} {
		if unrest(s, s) == "" {
			t.Errorf("%+v counts as quiet", s)
		}
	}
}

func TestRhythm(t *testing.T) {
	const long = time.Hour
	for _, tc := range []struct {
		name            string
		rhythm          Rhythm
		happened, wrote time.Duration
		quick           bool
	}{
		{"all is quiet", Looks, long, long, false},
		{"something has just happened", Looks, 0, long, true},
		{"it has not settled yet", Reports, settled - 1, long, true},
		{"it has settled", Reports, settled, long, false},
		{"there was a commit just now: its standby may be lost", Looks, long, 0, true},
		{"there was one before", Looks, long, written, false},
		{"commits need no reports", Reports, long, 0, false},
	} {
		want := tc.rhythm.quiet
		if tc.quick {
			want = tc.rhythm.quick
		}
		if got := tc.rhythm.after(tc.happened, tc.wrote); got != want {
			t.Errorf("%s: every %s, want %s", tc.name, got, want)
		}
	}
}

// A node is in the quick rhythm when it starts, and again as soon as it sees something.
func TestPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var told []bool
		p := Pace{Changed: func(quiet bool) { told = append(told, quiet) }}
		if got := p.Of(Looks); got != Looks.quiet {
			t.Errorf("nothing has ever happened: every %s", got)
		}
		if last := time.Now().Add(-Liveness.quick); p.Due(Liveness, last) {
			t.Error("a look is due in the quick rhythm while all is quiet")
		}
		p.See(Sight{Position: 1})
		if got := p.Of(Looks); got != Looks.quick || p.Of(Reports) != Reports.quiet {
			t.Errorf("there was a commit: a look every %s, a report every %s", got, p.Of(Reports))
		}
		p.See(Sight{Leader: "n1"})
		if got := p.Of(Reports); got != Reports.quick {
			t.Errorf("there is another leader: every %s", got)
		}
		if last := time.Now().Add(-Liveness.quick); !p.Due(Liveness, last) {
			t.Error("no look is due after the quick rhythm's time")
		}
		p.Hurry()
		if !slices.Equal(told, []bool{true, false}) {
			t.Errorf("told that all is quiet: %v", told)
		}
	})
}
