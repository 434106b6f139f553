package switchover

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testetcd"
)

func newNodeWithEtcd(t *testing.T) (*node.Node, *clientv3.Client) {
	t.Helper()
	n := node.New(config.Paths{}, config.File{Name: "n2", Cluster: "shop"}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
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

func TestFailoverComparesAllCopies(t *testing.T) {
	archive := api.Repository{State: api.RepositoryRestorable, Timeline: 1, LSN: 200}
	remains := api.Repository{State: api.RepositoryEmpty, OwnWAL: gate.Position{Timeline: 1, LSN: 200}}
	type member = *api.MemberStatus
	for name, c := range map[string]struct {
		change func(n1, n2 member)
		want   string
	}{
		"nothing was seen":    {func(member, member) {}, ""},
		"an older repository": {func(n1, _ member) { n1.SeenRepository = api.Repository{Timeline: 1, LSN: 100} }, ""},
		"seen earlier":        {func(n1, _ member) { n1.SeenRepository = archive }, "was in the backup repository of n1"},
		"remaining WAL":       {func(n1, _ member) { n1.Reachable, n1.Repository = true, remains }, "is in the data directory of n1"},
		"its own repository":  {func(_, n2 member) { n2.Repository = archive }, "is in the backup repository of n2"},
	} {
		o := failoverObservation{commits: gate.Commits{Last: "n1"}, members: []api.MemberStatus{{Name: "n1", Role: cluster.RoleData},
			{Name: "n2", Role: cluster.RoleData, Reachable: true, Postgres: api.Replica, Timeline: 1, LSN: 100}}}
		c.change(&o.members[0], &o.members[1])
		plan, err := decideFailover(o, api.FailoverRequest{AllowDataLoss: true})
		if err != nil || !strings.Contains(plan.NewerCopies, c.want) || c.want == "" && plan.NewerCopies != "" {
			t.Errorf("%s: the plan names %q: %v", name, plan.NewerCopies, err)
		}
		if _, err := decideFailover(o, api.FailoverRequest{}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: without the flag: %v", name, err)
		}
	}
}

func TestFailoverRefusesBrokenData(t *testing.T) {
	o := failoverObservation{commits: gate.Commits{Last: "n1", Standbys: []string{"n2"}}, members: []api.MemberStatus{
		{Name: "n2", Role: cluster.RoleData, Reachable: true, Postgres: api.Replica, DataDir: api.DataDir{State: api.DataDirBroken}}}}
	if plan, err := decideFailover(o, api.FailoverRequest{AllowDataLoss: true}); err == nil {
		t.Errorf("%s is promoted", plan.Promotes)
	}
}
