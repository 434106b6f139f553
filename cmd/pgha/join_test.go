package main

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
)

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
		says    string // what is missing; "": nothing
	}{
		{"a replica", cluster.RoleData, replica, "", ""},
		{"it has not all data", cluster.RoleData, behind, "", "the copy of the data"},
		{"it is copied", cluster.RoleData, copied, "", slot},
		{"the daemon waits", cluster.RoleData, replica, "starting", "starting"},
		{"a witness", cluster.RoleWitness, voter, "", ""},
	} {
		s := api.Status{SeenBy: "n2", Leader: "n1", Waiting: tc.waiting, Members: []api.MemberStatus{{Name: "n1"}, tc.self}}
		if tc.says == slot || tc.says == "" { // the slot's reader may be away for ever
			s.Problems = []string{slot}
		}
		if done, missing := hasJoined(s, tc.role); done != (tc.says == "") || !done && !strings.Contains(missing, tc.says) {
			t.Errorf("%s: %t, %s", tc.name, done, missing)
		}
	}
}
