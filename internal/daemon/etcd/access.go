package etcd

import (
	"crypto/tls"
	"fmt"

	"pgha/embedded"
	"pgha/internal/model/pki"
)

// authorizeEtcdClient maps a client certificate to its access to the etcd member of self, which is reachable only from its own
// host. The node's pgha gets full access, and its Patroni only the access it needs. Certificates of other nodes, former members
// included, are rejected. So is a witness's: its etcd serves no clients.
func authorizeEtcdClient(self, caller pki.Identity) (embedded.Caller, error) {
	switch {
	case caller.ClusterID != self.ClusterID:
		return "", fmt.Errorf("the certificate is of cluster %s, this is %s: use one of this cluster", caller.ClusterID, self.ClusterID)
	case caller.Node != self.Node:
		return "", fmt.Errorf("the certificate is of %s, and etcd on %s serves %s alone: ask pgha there (pgha status)",
			caller.Node, self.Node, self.Node)
	case caller.Role == pki.RoleNode:
		return embedded.CallerNode, nil
	case caller.Role == pki.RolePatroni:
		return embedded.CallerPatroni, nil
	}
	return "", fmt.Errorf("the certificate is for the role %s, and etcd serves pgha and Patroni alone: use pgha's commands (pgha --help)", caller.Role)
}

// authorizeEtcdPeer rejects certificates other than those of this cluster's nodes. It does not check current membership: a member
// that was down may have a stale member list, and must admit the peers that it needs for a quorum.
func authorizeEtcdPeer(self, peer pki.Identity) error {
	switch {
	case peer.ClusterID != self.ClusterID:
		return fmt.Errorf("the certificate is of cluster %s, this is %s", peer.ClusterID, self.ClusterID)
	case !peer.Role.IsNode():
		return fmt.Errorf("the certificate of %s is for the role %s, and etcd's members have that of a node or a witness", peer.Node, peer.Role)
	}
	return nil
}

// configureEtcdAuth installs the client and peer checks in c.
func configureEtcdAuth(c *embedded.Config, self pki.Identity) {
	c.Caller = func(cs tls.ConnectionState) (embedded.Caller, error) {
		id, err := pki.PeerIdentity(cs)
		if err != nil {
			return "", err
		}
		return authorizeEtcdClient(self, id)
	}
	c.Peer = func(cs tls.ConnectionState) error {
		id, err := pki.PeerIdentity(cs)
		if err != nil {
			return err
		}
		return authorizeEtcdPeer(self, id)
	}
}
