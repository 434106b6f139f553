package switchover

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/tests/must"
	"pgha/tests/testetcd"
)

func newNodeWithEtcd(t *testing.T) (*node.Node, *clientv3.Client) {
	t.Helper()
	n := node.New(config.Paths{}, config.File{Name: "n2", Cluster: "shop"}, config.State{}, slog.New(slog.DiscardHandler), node.Host{})
	c := testetcd.New(t)
	n.SetEtcd(c, nil)
	return n, c
}

func TestFailoverWaitsForWriteLease(t *testing.T) {
	n, c := newNodeWithEtcd(t)
	for state, want := range map[gate.State]error{gate.Open: context.Canceled, gate.Promoting: context.Canceled, gate.Closed: nil} {
		testetcd.Put(t, c, n.GateKey(), gate.Record{Owner: "n1", PromiseMS: time.Minute.Milliseconds(), State: state}.Encode())
		ctx, cancel := context.WithCancel(t.Context())
		cancelWhenWaiting := &ops.Reporter{Printf: func(string, ...any) { cancel() }}
		if _, _, err := waitFenced(ctx, n, cancelWhenWaiting); !errors.Is(err, want) {
			t.Errorf("the gate is %s: got %v, want %v", state, err, want)
		}
		cancel()
	}
}

func TestFailoverRefusesOutdatedDecision(t *testing.T) {
	n, c := newNodeWithEtcd(t)
	prefix := patroni.Prefix(n.Config.Cluster)
	lease, err := c.Grant(t.Context(), 3600)
	must.Succeed(t, err)
	for _, tc := range []struct {
		key, value string // written after the decision
		allowLoss  bool
		leader     string
	}{
		{prefix + patroni.KeyStatus, "{}", false, "n2"},
		{prefix + patroni.KeySync, "{}", false, "n1"},
		{prefix + patroni.KeySync, "{}", true, "n2"},
		{prefix + patroni.KeyConfig, "{}", true, "n1"},
		{prefix + patroni.KeyMembers + "n2", "{}", true, "n1"},
		{prefix + patroni.KeyLeader, "n3", true, "n3"},
		{n.GateKey(), gate.Record{Owner: "n1", PromiseMS: 1, State: gate.Open}.Encode(), true, "n1"},
	} {
		testetcd.Put(t, c, prefix+patroni.KeyLeader, "n1")
		testetcd.Put(t, c, prefix+patroni.KeyMembers+"n2", "{}", clientv3.WithLease(lease.ID))
		before, err := n.Leadership(t.Context())
		must.Succeed(t, err)
		testetcd.Put(t, c, tc.key, tc.value)
		refusal := assignLeaderKey(t.Context(), n, before, api.Candidate{Name: "n2"}, tc.allowLoss)
		after, err := n.Leadership(t.Context())
		must.Succeed(t, err)
		if after.View.Leader != tc.leader || (refusal == nil) != (tc.leader == "n2") {
			t.Errorf("%+v: the leader is %s, %v", tc, after.View.Leader, refusal)
		}
	}
}
