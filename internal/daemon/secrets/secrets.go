// Package secrets keeps the certificates, CAs and passwords by which the nodes of a cluster
// know each other: it renews them in time, replaces them when asked to, and tells the
// cluster what this node has followed.
//
// Invariants:
//
//   - Nothing is dropped that a member may still need: a replaced CA or password is good
//     until every member has said that it uses the next.
//   - A CA that was taken out of trust does not come back, whatever etcd says.
package secrets

import (
	"context"
	"sync"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
)

// Host is what the package is given of this node.
type Host struct {
	// Programs are nil on a witness.
	Programs *programs.Programs
	// EtcdTrustDiffers says why this node's etcd does not trust the present CAs, or "".
	EtcdTrustDiffers func() string
	// Former reads, with a quorum, the nodes that a recovery left behind.
	Former func(context.Context) ([]cluster.Member, error)
}

// Secrets are those of this node.
type Secrets struct {
	*node.Node
	host     Host
	renewing sync.Mutex        // one renewal of certificates at a time
	unloaded map[pki.Role]bool // under renewing: renewed, and whoever uses it still has the former one
	rotation follower          // used by the reconciler, and why under mu

	postgresTrust []byte // the reconciler's cache of PostgreSQL's ssl_ca_file

	mu sync.Mutex
}

// New makes the part of a node that looks after its secrets.
func New(n *node.Node, host Host) *Secrets { return &Secrets{Node: n, host: host} }

// Operations are all that can be asked for.
func (n *Secrets) Operations() []ops.Spec {
	const needs = ops.Lock | ops.DataNode
	return []ops.Spec{
		ops.Implement(api.OpRotatePasswords, needs|ops.Snapshot, n.planPasswords, n.rotatePasswords),
		ops.Implement(api.OpRotateCA, needs|ops.Snapshot, n.planCA, n.rotateCA),
		ops.Implement(api.OpRenewCerts, needs, n.planCerts, n.renewCertsOf),
		ops.Implement(api.OpIssueClientCert, ops.DataNode, n.planClientCert, n.issueClientCert),
	}
}

// Endpoints are what data nodes and the command line ask for.
func (n *Secrets) Endpoints() []node.Endpoint {
	return []node.Endpoint{
		node.DataMembers.Allow("POST "+pathRenewNow, n.renewHandler),
		node.Operator.Allow("POST "+pathRenewNow, n.renewHandler),
		node.Operator.Allow("GET "+pathRenewNow, n.certsHandler),
	}
}
