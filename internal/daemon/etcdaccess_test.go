package daemon

import (
	"strings"
	"testing"

	"pgha/embedded"
	"pgha/internal/model/pki"
)

// TestEtcdAccess has a row for each kind of certificate of the cluster's CA: who
// that is on the client port of n1, and whether it may be a peer.
func TestEtcdAccess(t *testing.T) {
	const ours, theirs = "11111111-1111-1111-1111-111111111111", "22222222-2222-2222-2222-222222222222"
	self := pki.Identity{ClusterID: ours, Node: "n1", Role: pki.RoleNode}
	for _, r := range []struct {
		cluster, node string
		role          pki.Role
		caller        embedded.Caller
		refused       string // what the refusal of a client says
		peer          bool
	}{
		{ours, "n1", pki.RoleNode, embedded.CallerNode, "", true},
		{ours, "n1", pki.RolePatroni, embedded.CallerPatroni, "", false},
		{ours, "n1", pki.RolePostgres, "", "role postgres", false},
		{ours, "n1", pki.RoleHAProxy, "", "role haproxy", false},
		{ours, "n1", pki.RoleAdmin, "", "role admin", false},
		{ours, "n1", pki.RoleWitness, "", "role witness", true},
		{ours, "n2", pki.RoleNode, "", "serves n1 alone", true},
		{ours, "n2", pki.RolePatroni, "", "serves n1 alone", false},
		{ours, "witness", pki.RoleWitness, "", "serves n1 alone", true},
		{ours, "witness", pki.RoleNode, "", "serves n1 alone", true}, // of an older version
		{ours, "gone", pki.RoleNode, "", "serves n1 alone", true},
		{theirs, "n1", pki.RoleNode, "", "of cluster " + theirs, false},
		{theirs, "n1", pki.RolePatroni, "", "of cluster " + theirs, false},
	} {
		id := pki.Identity{ClusterID: r.cluster, Node: r.node, Role: r.role}
		caller, err := etcdCaller(self, id)
		if caller != r.caller || (err == nil) != (r.refused == "") || err != nil && !strings.Contains(err.Error(), r.refused) {
			t.Errorf("%s is %q for clients, %v; want %q, %q", id, caller, err, r.caller, r.refused)
		}
		if err := etcdPeer(self, id); (err == nil) != r.peer {
			t.Errorf("%s as a peer: %v, want %v", id, err, r.peer)
		}
	}
}
