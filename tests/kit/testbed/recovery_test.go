package testbed

import (
	"testing"

	"pgha/api"
)

func TestOwedRecovery(t *testing.T) {
	degraded := func(codes ...api.Code) func(*api.Status) {
		return func(s *api.Status) {
			s.Health = api.Degraded
			for _, code := range codes {
				s.Conditions = append(s.Conditions, code.New("", ""))
			}
		}
	}
	for _, c := range []struct {
		name             string
		change           func(*api.Status)
		failover, writes bool
	}{
		{"primary lost", func(*api.Status) {}, true, true},
		{"replica out of sync", func(s *api.Status) { s.Members[0].Sync = false }, false, false},
		{"replica rolled back", func(s *api.Status) { s.Members[0].LacksCommits = true }, false, false},
		{"no quorum", func(s *api.Status) { s.Members[1].Reachable = false }, false, false},
		{"paused", func(s *api.Status) { s.Paused = true }, false, false},
		{"healthy", func(s *api.Status) { s.Health = api.Healthy }, false, true},
		{"commits wait", degraded(api.CodeCommitWait), false, true},
		{"commits wait in strict mode", degraded(api.CodeCommitWait, api.CodeStrictWritesWait), false, false},
	} {
		s := api.Status{Health: api.NoLeader, Members: []api.MemberStatus{
			{Name: "n2", Reachable: true, Sync: true, Postgres: api.Replica}, {Name: "witness", Reachable: true, EtcdLeader: true},
		}}
		c.change(&s)
		if OwesFailover(s) != c.failover || OwesWrites(s) != c.writes {
			t.Errorf("%s: owes a failover: %t, writes: %t; want %t, %t", c.name, OwesFailover(s), OwesWrites(s), c.failover, c.writes)
		}
	}
}
