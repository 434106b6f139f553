package node

import (
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/gate"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testetcd"
)

// Replicas yield to the target of a pending Patroni switchover request, but ignore completed and future requests.
func TestGateViewTarget(t *testing.T) {
	n := newNode("n3")
	n.Config.Cluster = "main"
	gateKVs := []*mvccpb.KeyValue{{Value: []byte(gate.Record{Owner: "n1", PromiseMS: 1, State: gate.Closed}.Encode())}}
	for request, want := range map[string]string{
		`{}`:                            "",
		`{"leader":"n1","member":"n2"}`: "n2",
		`{"member":"n2"}`:               "n2",
		`{"leader":"n1"}`:               "",
		`{"leader":"n2","member":"n1"}`: "",
		`{"member":"n1"}`:               "",
		`{"leader":"n1","member":"n2","scheduled_at":"2020-01-02T03:04:05+00:00"}`: "n2",
		`{"leader":"n1","member":"n2","scheduled_at":"2999-01-02T03:04:05+00:00"}`: "",
	} {
		v, err := gateStore{n}.parseView(gateKVs,
			[]*mvccpb.KeyValue{{Key: []byte(patroni.Prefix("main") + patroni.KeyFailover), Value: []byte(request)}})
		if err != nil || v.SwitchoverTarget != want {
			t.Errorf("%s: to %q, want %q: %v", request, v.SwitchoverTarget, want, err)
		}
	}
}

// The gate's simulation has its own store, so it cannot see a comparison that this one omits.
func TestGateStoreComparesEachCondition(t *testing.T) {
	n, c := newNode("n2"), testetcd.New(t)
	n.SetEtcd(c, nil)
	prefix := patroni.Prefix(n.Config.Cluster)
	lease, err := c.Grant(t.Context(), 3600)
	must.Succeed(t, err)
	testetcd.Put(t, c, prefix+patroni.KeyMembers+"n2", "{}", clientv3.WithLease(lease.ID))
	for _, tc := range []struct {
		changed string
		outdate func(*gate.Op)
		want    string
	}{
		{"the record", func(op *gate.Op) { *op.Record-- }, "n1"},
		{"the sync key", func(op *gate.Op) { *op.Sync-- }, "n1"},
		{"the configuration", func(op *gate.Op) { *op.Config-- }, "n1"},
		{"Patroni's lease", func(op *gate.Op) { *op.Lease-- }, "n1"},
		{"the leader", func(op *gate.Op) { *op.Leader = "n3" }, "n1"},
		{"an absent leader", func(op *gate.Op) { *op.Leader = "" }, "n1"},
		{"nothing", func(*gate.Op) {}, "n2"},
	} {
		leader, leaseID := "n1", int64(lease.ID)
		testetcd.Put(t, c, prefix+patroni.KeyLeader, leader)
		recordRev := testetcd.Put(t, c, n.GateKey(), gate.Record{Owner: leader, PromiseMS: 1, State: gate.Open}.Encode())
		syncRev := testetcd.Put(t, c, prefix+patroni.KeySync, "{}")
		configRev := testetcd.Put(t, c, prefix+patroni.KeyConfig, "{}")
		op := gate.Op{
			Kind: gate.Takeover, Record: &recordRev, Sync: &syncRev, Config: &configRev, Leader: &leader, Lease: &leaseID,
			Put: gate.Record{Owner: "n2", PromiseMS: 1, State: gate.Promoting}, TakeLeader: leaseID,
		}
		tc.outdate(&op)
		r, err := n.GateStore().Do(t.Context(), op)
		must.Succeed(t, err)
		if r.Committed != (tc.want == "n2") || r.View.Leader != tc.want || r.View.Record.Owner != tc.want {
			t.Errorf("%s has changed: got %+v, want the owner %s", tc.changed, r, tc.want)
		}
	}
}

func TestGateViewHasOwnNoFailoverTag(t *testing.T) {
	n := newNode("n2")
	prefix := patroni.Prefix(n.Config.Cluster)
	for tagged, want := range map[string]bool{"n2": true, "n3": false} {
		v, err := gateStore{n}.parseView(nil, []*mvccpb.KeyValue{
			{Key: []byte(prefix + patroni.KeyConfig), Value: []byte("{}")},
			{Key: []byte(prefix + patroni.KeyMembers + tagged), Value: []byte(`{"tags":{"nofailover":true}}`)},
		})
		if err != nil || v.NoFailover != want {
			t.Errorf("%s has the tag: NoFailover is %t, %v", tagged, v.NoFailover, err)
		}
	}
}
