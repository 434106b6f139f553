package health

import (
	"testing"
	"time"

	"pgha/api"
)

func TestDriftBlamesTheOddClock(t *testing.T) {
	o := observation{members: []api.MemberStatus{
		{Name: "n1", Reachable: true}, {Name: "n2", Reachable: true}, {Name: "w", Reachable: true}, {Name: "down"},
	}}
	for want, offsets := range map[string][2]time.Duration{
		"":   {2 * time.Second, -2 * time.Second},
		"n2": {-3 * time.Second, 0},
		"n1": {3 * time.Second, 4 * time.Second},
	} {
		got := ""
		reports := map[string]api.Report{"n1": {}, "n2": {ClockOffset: offsets[0]}, "w": {ClockOffset: offsets[1]}}
		for _, c := range driftingClocks(o, reports) {
			got += c.Node
		}
		if got != want {
			t.Errorf("the offsets %v blame %q, want %q", offsets, got, want)
		}
	}
}

func TestOnlyStreamingLocalReplicasLag(t *testing.T) {
	got := laggingReplicas(observation{leader: "n1", members: []api.MemberStatus{
		{Name: "far", Postgres: api.Replica, LagBytes: 1 << 30},
		{Name: "near", Postgres: api.Replica, LagBytes: 1 << 20},
		{Name: "remote", Postgres: api.Replica, LagBytes: 1 << 30, Remote: true},
		{Name: "cut", Postgres: api.Replica, LagBytes: 1 << 30, NotStreaming: true},
	}})
	if len(got) != 1 || got[0].Node != "far" {
		t.Errorf("%+v", got)
	}
}
