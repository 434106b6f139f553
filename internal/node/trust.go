package node

import (
	"context"
	"crypto/tls"
	"maps"
	"net/http/httptrace"
	"net/netip"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
)

// NewStore returns the store through which this node signs and authenticates the cluster's keys.
func (n *Node) NewStore(c *clientv3.Client) *cluster.Store {
	return cluster.NewStore(c, n.State.ClusterID).WithKey(n.EncryptionKey).WithAccepted(n.acceptedSettings)
}

func (n *Node) acceptedSettings() *cluster.Settings {
	if !n.Trust().Enforced {
		return nil
	}
	settings := n.World().Settings
	return &settings
}

// Trust returns what this data node knows independently of etcd. Callers must not modify its map.
func (n *Node) Trust() config.Trust {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.trust
}

// SetTrust replaces the result of [Node.Trust]. The next reconcile pass saves it.
func (n *Node) SetTrust(t config.Trust) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.trust = t
}

// StatedAddresses returns the address in the last report of each data node that answered with its own certificate. The address is
// zero for a version that does not sign settings.
func (p *Peers) StatedAddresses() map[string]netip.Addr {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.stated)
}

func (p *Peers) recordStatedAddress(name string, addr netip.Addr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if previous, known := p.stated[name]; known && previous == addr {
		return
	}
	if p.stated == nil {
		p.stated = map[string]netip.Addr{}
	}
	p.stated[name] = addr
	p.n.Wake()
}

// traceDataNode returns a context for a request, and a function that reports whether the named data node itself answered it. The
// address of the request proves nothing, because any voter can change it in the member list.
func traceDataNode(ctx context.Context, name string) (context.Context, func() bool) {
	var matches atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		if conn, ok := info.Conn.(*tls.Conn); ok {
			id, err := pki.IdentityOf(conn.ConnectionState().PeerCertificates[0])
			matches.Store(err == nil && id.Node == name && id.Role == pki.RoleNode)
		}
	}}
	return httptrace.WithClientTrace(ctx, trace), matches.Load
}
