package daemon

import (
	"crypto/tls"
	"fmt"

	"pgha/embedded"
	"pgha/internal/model/pki"
)

// etcdCaller says what the holder of a client's certificate may do with the etcd
// member of self, which nobody can reach but from its own host: the node's pgha
// everything, its Patroni what Patroni needs. A certificate of another node, one
// that was a member once included, has no business here, and neither has a
// witness's: the etcd of a witness serves no clients.
func etcdCaller(self, caller pki.Identity) (embedded.Caller, error) {
	switch {
	case caller.ClusterID != self.ClusterID:
		return "", fmt.Errorf("the certificate is of cluster %s, this is %s: use one of this cluster", caller.ClusterID, self.ClusterID)
	case caller.Node != self.Node:
		return "", fmt.Errorf("the certificate is of %s, and etcd on %s serves %s alone: ask pgha there (pgha status)", caller.Node, self.Node, self.Node)
	case caller.Role == pki.RoleNode:
		return embedded.CallerNode, nil
	case caller.Role == pki.RolePatroni:
		return embedded.CallerPatroni, nil
	}
	return "", fmt.Errorf("the certificate is for the role %s, and etcd serves pgha and Patroni alone: use pgha's commands (pgha --help)", caller.Role)
}

// etcdPeer refuses who has a certificate of the cluster's CA, but none of a
// member. Which nodes are members now is not looked at: a member that has been
// down may know an old roster, and must let in those that it needs for a quorum.
func etcdPeer(self, peer pki.Identity) error {
	switch {
	case peer.ClusterID != self.ClusterID:
		return fmt.Errorf("the certificate is of cluster %s, this is %s", peer.ClusterID, self.ClusterID)
	case !peer.Role.IsNode():
		return fmt.Errorf("the certificate of %s is for the role %s, and etcd's members have that of a node or a witness", peer.Node, peer.Role)
	}
	return nil
}

// guardEtcd has the member of c look at who calls.
func guardEtcd(c *embedded.Config, self pki.Identity) {
	c.Caller = func(cs tls.ConnectionState) (embedded.Caller, error) {
		id, err := pki.PeerIdentity(cs)
		if err != nil {
			return "", err
		}
		return etcdCaller(self, id)
	}
	c.Peer = func(cs tls.ConnectionState) error {
		id, err := pki.PeerIdentity(cs)
		if err != nil {
			return err
		}
		return etcdPeer(self, id)
	}
}
