package gatekeeper

import (
	"slices"
	"testing"
	"time"

	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/haproxy"
)

func TestDownNodes(t *testing.T) {
	members := []cluster.Member{
		{Name: "n1", Role: cluster.RoleData}, {Name: "n2", Role: cluster.RoleData},
		{Name: "n3", Role: cluster.RoleData}, {Name: "witness", Role: cluster.RoleWitness},
	}
	statsWithUp := func(up ...string) (stats []haproxy.ServerStat) {
		for _, m := range members[:3] {
			stats = append(stats,
				haproxy.ServerStat{Backend: haproxy.BackendReadOnly, Server: m.Name, Up: slices.Contains(up, m.Name)},
				haproxy.ServerStat{Backend: haproxy.BackendPrimary, Server: m.Name})
		}
		return stats
	}
	ownedBy := func(owner string) gate.Status {
		return gate.Status{Owner: owner, Quorum: true, Silent: time.Second, Promise: 3 * time.Second}
	}
	for _, tc := range []struct {
		name  string
		stats []haproxy.ServerStat
		gate  gate.Status
		want  []string
	}{
		{"the owner's Patroni is silent, its PostgreSQL serves", statsWithUp("n2", "n3"), ownedBy("n1"), nil},
		{"the primary is lost and n2 has taken over; n3 goes on reading", statsWithUp("n3"), ownedBy("n2"), []string{"n1"}},
		{"a former primary in another site", []haproxy.ServerStat{{Backend: haproxy.BackendPrimary, Server: "n1"},
			{Backend: haproxy.BackendPrimary, Server: "n3"}, {Backend: haproxy.BackendReadOnly, Server: "n3", Up: true}},
			ownedBy("n2"), []string{"n1"}},
		{"a replica is lost", statsWithUp("n2"), ownedBy("n1"), []string{"n3"}},
		{"a replica is draining", []haproxy.ServerStat{{Backend: haproxy.BackendReadOnly, Server: "n2", Status: "DRAIN"}},
			ownedBy("n1"), nil},
		{"HAProxy has told nothing", nil, ownedBy("n1"), nil},
		{"the gate has told nothing", statsWithUp("n2"), gate.Status{Quorum: true, Promise: time.Second}, nil},
		{"this node's etcd is lost, and n2 may have taken over", statsWithUp("n3"),
			gate.Status{Owner: "n1", Promise: 3 * time.Second}, nil},
		{"n1 is silent for so long that n2 may have taken over", statsWithUp("n3"),
			gate.Status{Owner: "n1", Quorum: true, Silent: 2 * time.Second, Promise: 3 * time.Second}, nil},
		{"there is no majority, and all keep off", statsWithUp("n2"), gate.Status{Owner: "n1", KeptOff: true}, []string{"n3"}},
	} {
		var got []string
		for _, m := range downNodes(members, tc.stats, tc.gate) {
			got = append(got, m.Name)
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}

// Sessions are scanned during and shortly after retransmissions, and rarely otherwise.
func TestNeedsScan(t *testing.T) {
	const limit = 10 * time.Second
	var u retransmitTracker
	start := time.Now()
	for _, tc := range []struct {
		at    time.Duration
		count uint64
		want  bool
	}{
		{0, 5, true},          // the history before startup is unknown
		{limit, 5, true},      // a peer may have died before startup
		{3 * limit, 5, false}, // no retransmissions
		{4 * limit, 5, true},  // periodic scan
		{5 * limit, 5, false},
		{6 * limit, 6, true}, // a retransmission
		{8 * limit, 6, true}, // the next retry may take as long as all earlier retries
		{9 * limit, 6, false},
		{10 * limit, 1, true}, // a decrease counts as a change too
	} {
		if got := u.needsScan(tc.count, limit, start.Add(tc.at)); got != tc.want {
			t.Errorf("after %s, with %d: %t, want %t", tc.at, tc.count, got, tc.want)
		}
	}
}
