package gatekeeper

import (
	"slices"
	"testing"
	"time"

	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/haproxy"
)

// TestLostNodes names with whom no session can be of use.
func TestLostNodes(t *testing.T) {
	members := []cluster.Member{
		{Name: "n1", Role: cluster.RoleData}, {Name: "n2", Role: cluster.RoleData}, {Name: "n3", Role: cluster.RoleData}, {Name: "witness", Role: cluster.RoleWitness},
	}
	seen := func(up ...string) (stats []haproxy.ServerStat) {
		for _, m := range members[:3] {
			stats = append(stats,
				haproxy.ServerStat{Backend: haproxy.BackendReadOnly, Server: m.Name, Up: slices.Contains(up, m.Name)},
				haproxy.ServerStat{Backend: haproxy.BackendPrimary, Server: m.Name})
		}
		return stats
	}
	knows := func(owner string) gate.Status {
		return gate.Status{Owner: owner, Quorum: true, Silent: time.Second, Promise: 3 * time.Second}
	}
	for _, tc := range []struct {
		name  string
		stats []haproxy.ServerStat
		gate  gate.Status
		want  []string
	}{
		{"the owner's Patroni is silent, its PostgreSQL serves", seen("n2", "n3"), knows("n1"), nil},
		{"the primary is lost and n2 has taken over; n3 goes on reading", seen("n3"), knows("n2"), []string{"n1"}},
		{"a replica is lost", seen("n2"), knows("n1"), []string{"n3"}},
		{"HAProxy has told nothing", nil, knows("n1"), nil},
		{"the gate has told nothing", seen("n2"), gate.Status{Quorum: true, Promise: time.Second}, nil},
		{"this node's etcd is lost, and n2 may have taken over", seen("n3"), gate.Status{Owner: "n1", Promise: 3 * time.Second}, nil},
		{"n1 is silent for so long that n2 may have taken over", seen("n3"), gate.Status{Owner: "n1", Quorum: true, Silent: 2 * time.Second, Promise: 3 * time.Second}, nil},
		{"there is no majority, and all keep off", seen("n2"), gate.Status{Owner: "n1", KeptOff: true}, []string{"n3"}},
	} {
		var got []string
		for _, m := range lostNodes(members, tc.stats, tc.gate) {
			got = append(got, m.Name)
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}

// Sessions are looked through while something is sent again and again, and for a while
// after that; else seldom.
func TestWorthALook(t *testing.T) {
	const limit = 10 * time.Second
	var u unanswered
	start := time.Now()
	for _, tc := range []struct {
		at    time.Duration
		count uint64
		want  bool
	}{
		{0, 5, true},          // what was before the start is not known
		{limit, 5, true},      // somebody may have been gone since before that
		{3 * limit, 5, false}, // all are answered
		{4 * limit, 5, true},  // in any case, now and then
		{5 * limit, 5, false},
		{6 * limit, 6, true}, // somebody does not answer
		{8 * limit, 6, true}, // the next try may take as long as all before
		{9 * limit, 6, false},
		{10 * limit, 1, true}, // another count is another, whichever way
	} {
		if got := u.worthALook(tc.count, limit, start.Add(tc.at)); got != tc.want {
			t.Errorf("after %s, with %d: %t, want %t", tc.at, tc.count, got, tc.want)
		}
	}
}
