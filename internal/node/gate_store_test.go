package node

import (
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"pgha/internal/gate"
	"pgha/internal/pg/patroni"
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
