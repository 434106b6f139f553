package gatekeeper

import (
	"testing"

	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

func TestYieldsToFailoverRequest(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(*failoverRequestObservation)
		want   bool
	}{
		{"the last primary is back", func(*failoverRequestObservation) {}, true},
		{"no request", func(o *failoverRequestObservation) { o.request = patroni.FailoverRequest{} }, false},
		{"a switchover", func(o *failoverRequestObservation) { o.request.Leader = "n1" }, false},
		{"a failover to this node", func(o *failoverRequestObservation) { o.request.Member = "n1" }, false},
		{"the target has the leader key", func(o *failoverRequestObservation) { o.leader = "n2" }, false},
		{"the target has had the write lease", func(o *failoverRequestObservation) { o.owner = "n2" }, false},
		{"PostgreSQL is down", func(o *failoverRequestObservation) { o.kind = postgres.Gone }, false},
		{"Patroni is paused", func(o *failoverRequestObservation) { o.paused = true }, false},
	} {
		o := failoverRequestObservation{self: "n1", owner: "n1", kind: postgres.Recovery, request: patroni.FailoverRequest{Member: "n2"}}
		tc.change(&o)
		if got := yieldsToFailoverRequest(o); got != tc.want {
			t.Errorf("%s: got %t, want %t", tc.name, got, tc.want)
		}
	}
}
