package health

import (
	"strings"
	"testing"
	"time"

	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
)

func TestQuorumLossAdvice(t *testing.T) {
	members := []cluster.Member{{Name: "n1", Role: cluster.RoleData},
		{Name: "n2", Role: cluster.RoleData}, {Name: "w", Role: cluster.RoleWitness}}
	k := node.KnownState{At: time.Unix(1, 0), Record: &gate.Record{Owner: "n1", LastOpened: "n1"},
		Sync: patroni.SyncState{Leader: "n1", Standbys: []string{"n2"}}}
	for _, tc := range []struct {
		name      string
		self      string
		role      cluster.NodeRole
		reachable []string
		want      []string
		notWant   string
	}{
		{"alone", "n2", cluster.RoleData, []string{"n2"},
			[]string{"start n1 or w", "synchronous replica of n1", "pgha recover quorum", "n1 and w are lost for good"}, ""},
		{"with somebody else", "n2", cluster.RoleData, []string{"n2", "w"}, []string{"start n1:"}, "recover quorum"},
		{"a witness", "w", cluster.RoleWitness, []string{"w"}, []string{"start n1 or n2", "this witness has no data"}, "synchronous"},
		{"all data nodes lost", "w", cluster.RoleWitness, []string{"w"},
			[]string{"pgha init --restore-file", "pgha help disaster-recovery"}, ""},
		{"one data node lost", "w", cluster.RoleWitness, []string{"w", "n2"}, []string{"start n1:"}, "--restore-file"},
		{"everybody is there", "n2", cluster.RoleData, []string{"n1", "n2", "w"}, nil, "start"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got := strings.Join(quorumLossAdvice(tc.self, tc.role, members, tc.reachable, k), "\n")
			for _, w := range tc.want {
				if !strings.Contains(got, w) {
					t.Errorf("%q is not said: %s", w, got)
				}
			}
			if tc.notWant != "" && strings.Contains(got, tc.notWant) {
				t.Errorf("%q is said: %s", tc.notWant, got)
			}
		})
	}
}
