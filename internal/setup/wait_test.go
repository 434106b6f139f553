package setup

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
)

func TestIsWritable(t *testing.T) {
	for _, c := range []struct {
		name    string
		s       api.Status
		ok      bool
		missing string
	}{
		{"etcd starts", api.Status{SeenBy: "n1", Waiting: "etcd: starting this member"}, false, "etcd: starting this member"},
		{"a primary without a gate yet", api.Status{SeenBy: "n1", Leader: "n1"}, false, "waiting until PostgreSQL accepts writes"},
		{"the gate is closed", api.Status{SeenBy: "n1", Leader: "n1", Gate: &api.GateStatus{Owner: "n1"}},
			false, "waiting until PostgreSQL accepts writes"},
		{"the gate is open", api.Status{SeenBy: "n1", Leader: "n1", Gate: &api.GateStatus{Owner: "n1", Open: true}}, true, ""},
	} {
		if ok, missing := isWritable(c.s); ok != c.ok || !ok && missing != c.missing {
			t.Errorf("%s: %t, %q; want %t, %q", c.name, ok, missing, c.ok, c.missing)
		}
	}
}

func TestHasJoined(t *testing.T) {
	const slot = "logical slots: n2 has no copy of the logical slot debezium yet"
	replica := api.MemberStatus{Name: "n2", Postgres: "replica", Etcd: "learner"}
	behind, voter, copied := replica, replica, replica
	behind.LagBytes, voter.Postgres, copied.Postgres, copied.State = 1<<20, "", "", "creating replica"
	for _, tc := range []struct {
		name    string
		role    cluster.NodeRole
		self    api.MemberStatus
		waiting string
		missing string // empty if the node has joined
	}{
		{"a replica", cluster.RoleData, replica, "", ""},
		{"a lagging replica", cluster.RoleData, behind, "", "the copy of the data"},
		{"during the base backup", cluster.RoleData, copied, "", slot},
		{"the daemon waits", cluster.RoleData, replica, "starting", "starting"},
		{"a witness", cluster.RoleWitness, voter, "", ""},
	} {
		s := api.Status{SeenBy: "n2", Leader: "n1", Waiting: tc.waiting, Members: []api.MemberStatus{{Name: "n1"}, tc.self}}
		if tc.missing == slot || tc.missing == "" { // the slot's consumer may never connect
			s.Problems = []string{slot}
		}
		if done, missing := hasJoined(s, tc.role); done != (tc.missing == "") || !done && !strings.Contains(missing, tc.missing) {
			t.Errorf("%s: %t, %s", tc.name, done, missing)
		}
	}
}

func TestWaitingText(t *testing.T) {
	for in, want := range map[string]string{
		"the copy": "waiting: the copy", "waiting for etcd": "waiting for etcd",
		"PostgreSQL: patroni does not answer": "starting PostgreSQL",
	} {
		if got := waitingText(in); got != want {
			t.Errorf("waitingText(%q) = %q, want %q", in, got, want)
		}
	}
}

func TestMissingMember(t *testing.T) {
	data, witness := api.MemberStatus{Role: cluster.RoleData}, api.MemberStatus{Role: cluster.RoleWitness}
	for name, members := range map[string][]api.MemberStatus{
		"complete": {data, data, witness}, "no witness": {data, data}, "no replica": {data, witness, witness}, "one node": {data},
	} {
		if got := missingMember(api.Status{Members: members}); got != (name != "complete") {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestWaitStatusTimesOut(t *testing.T) {
	h := newFakeHost(t)
	_, err := h.waitStatus(t.Context(), time.Millisecond, isWritable)
	h.expect(err, "waiting for the daemon to start", "")
}
