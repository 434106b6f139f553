package gatekeeper

import (
	"log/slog"
	"testing"

	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testetcd"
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

func TestCancelDueRequestKeepsANewerRequest(t *testing.T) {
	c := testetcd.New(t)
	n := node.New(config.Paths{}, config.File{Name: "n1", Cluster: "main"}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
	n.SetEtcd(c, nil)
	request := func(target string) patroni.ClusterView {
		testetcd.Put(t, c, patroni.Prefix("main")+patroni.KeyFailover, `{"member":"`+target+`"}`)
		l, err := n.Leadership(t.Context())
		must.Succeed(t, err)
		return l.View
	}
	pendingTarget := func() string {
		l, err := n.Leadership(t.Context())
		must.Succeed(t, err)
		return l.View.Request.Member
	}
	older := request("n2")
	newer := request("n3")

	if err := cancelDueRequest(t.Context(), n, older); err == nil || pendingTarget() != "n3" {
		t.Errorf("cancelling the older request left the target %q: %v", pendingTarget(), err)
	}
	for range 2 { // a request that is gone is no failure
		if err := cancelDueRequest(t.Context(), n, newer); err != nil || pendingTarget() != "" {
			t.Errorf("cancelling the newer request left the target %q: %v", pendingTarget(), err)
		}
	}
}
