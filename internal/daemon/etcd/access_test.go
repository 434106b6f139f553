package etcd

import (
	"strings"
	"testing"

	"pgha/embedded"
	"pgha/internal/model/pki"
)

// TestEtcdAccess checks each kind of certificate from the cluster's CA, as a client of n1 and as a peer.
func TestEtcdAccess(t *testing.T) {
	const ownCluster, otherCluster = "11111111-1111-1111-1111-111111111111", "22222222-2222-2222-2222-222222222222"
	self := pki.Identity{ClusterID: ownCluster, Node: "n1", Role: pki.RoleNode}
	for _, r := range []struct {
		cluster, node string
		role          pki.Role
		caller        embedded.Caller
		wantErr       string // as a client
		peer          bool
	}{
		{ownCluster, "n1", pki.RoleNode, embedded.CallerNode, "", true},
		{ownCluster, "n1", pki.RolePatroni, embedded.CallerPatroni, "", false},
		{ownCluster, "n1", pki.RolePostgres, "", "role postgres", false},
		{ownCluster, "n1", pki.RoleHAProxy, "", "role haproxy", false},
		{ownCluster, "n1", pki.RoleAdmin, "", "role admin", false},
		{ownCluster, "n1", pki.RoleWitness, "", "role witness", true},
		{ownCluster, "n2", pki.RoleNode, "", "serves n1 alone", true},
		{ownCluster, "n2", pki.RolePatroni, "", "serves n1 alone", false},
		{ownCluster, "witness", pki.RoleWitness, "", "serves n1 alone", true},
		{ownCluster, "witness", pki.RoleNode, "", "serves n1 alone", true}, // issued by an older version
		{ownCluster, "gone", pki.RoleNode, "", "serves n1 alone", true},
		{otherCluster, "n1", pki.RoleNode, "", "of cluster " + otherCluster, false},
		{otherCluster, "n1", pki.RolePatroni, "", "of cluster " + otherCluster, false},
	} {
		id := pki.Identity{ClusterID: r.cluster, Node: r.node, Role: r.role}
		caller, err := authorizeEtcdClient(self, id)
		if caller != r.caller || (err == nil) != (r.wantErr == "") || err != nil && !strings.Contains(err.Error(), r.wantErr) {
			t.Errorf("%s is %q for clients, %v; want %q, %q", id, caller, err, r.caller, r.wantErr)
		}
		if err := authorizeEtcdPeer(self, id); (err == nil) != r.peer {
			t.Errorf("%s as a peer: %v, want %v", id, err, r.peer)
		}
	}
}
