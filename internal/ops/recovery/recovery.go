package recovery

import (
	"context"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/ops"
)

// Host is what only the daemon of this node can say or do.
type Host struct {
	Standing *selffence.Monitor
	// Etcd is this node's member; nil while it does not run.
	Etcd func() *embedded.Server
	// EtcdConfig is what that member is started with.
	EtcdConfig func() embedded.Config
	// WithoutEtcd stops the member, runs f, and has it started again.
	WithoutEtcd func(ctx context.Context, f func(context.Context) error) error
	// Gate is what the gate says; the zero value before there is one.
	Gate func() gate.Status
	// Position is how much WAL this node has; 0 while that is not known.
	Position func() uint64
	// StartFailure, if set, returns the reason why the last start of PostgreSQL failed, or "".
	StartFailure func() string
	// Database gives how a cluster goes on with a database that was before an upgrade of
	// PostgreSQL to another major version, or came with one, by how far the keyspace says that
	// the upgrade is; nil: it must not. chosen says that an operator has asked for that one.
	Database func(course []byte, id string, chosen bool) ([]byte, error)
}

// Recovery is this node's part in saving the cluster's state, and in beginning from it.
type Recovery struct {
	*node.Node
	host Host
}

// New makes the part of a node that recovers its cluster.
func New(n *node.Node, host Host) *Recovery { return &Recovery{n, host} }

// Operations are all that can be asked for. They take no lock: there may be no quorum that
// could give one.
func (n *Recovery) Operations() []ops.Spec {
	return []ops.Spec{
		ops.Implement(api.OpRecoverQuorum, 0, n.planBegin, n.recoverQuorum),
		ops.Implement(api.OpSnapshotRestore, 0, n.planBegin, n.restoreSnapshot),
	}
}

// Endpoints are what the command line asks for.
func (n *Recovery) Endpoints() []node.Endpoint {
	return []node.Endpoint{
		node.Operator.Allow("POST /v1/recovery", n.planHandler),
		node.Operator.Allow("POST /v1/snapshots", n.snapshotHandler),
	}
}

// planBegin says what recover quorum and snapshot restore would do.
func (n *Recovery) planBegin(ctx context.Context, _ *node.Node, req api.RecoverRequest) (api.Plan, error) {
	p, _, err := n.planRecovery(ctx, req)
	if err == nil && p.Refusal != "" {
		err = cluster.Errorf(cluster.CodeConflict, "%s", p.Refusal)
	}
	return p.Plan(), err
}
