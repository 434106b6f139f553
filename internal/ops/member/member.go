package member

import (
	"context"
	"log/slog"
	"sync"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Etcd is a member of etcd that runs on this node.
type Etcd interface {
	Status(ctx context.Context) (api.EtcdStatus, error)
	// AddLearner returns all members, the new one included.
	AddLearner(ctx context.Context, peerURL string) ([]api.EtcdMember, error)
	// MoveLeader and Remove are about another member.
	MoveLeader(ctx context.Context, to uint64) error
	Remove(ctx context.Context, id uint64) error
	// Removed says whether this one has ended because it was removed.
	Removed() bool
}

// Host is what only the daemon of this node can do.
type Host struct {
	// Log is for those who name themselves in it.
	Log *slog.Logger
	// Etcd is this node's member; nil while it does not run.
	Etcd func() Etcd
	// CA opens the key that signs certificates. A witness has none.
	CA func() (*pki.CA, error)
	// Admit opens the firewall to members that the node has let in.
	Admit func()

	// Leave keeps what is stopped from now on from being started again, and Stay ends that.
	Leave, Stay func()
	// Leaves says whether this node leaves, or has left.
	Leaves func() bool
	// StopPostgres stops PostgreSQL and waits until the others know it.
	StopPostgres func(context.Context) error
	// Removed is why this node is no member any more; nil: it is one.
	Removed func() *config.Removal
	// Remove notes for good that it is none, and ends what it serves.
	Remove func(config.Removal)

	// Traces are what this node has of the members, beyond etcd.
	Traces func(context.Context) Traces
}

// Members lets nodes into the cluster and takes them out.
type Members struct {
	n    *node.Node
	host Host
	turn sync.Mutex // one member is taken out at a time: each decision stands on the one before

	offered bool // the tokens of init's secrets are made

	mu     sync.Mutex
	server *cluster.Server // of the etcd member that runs
}

// New makes the part of a node that decides about members.
func New(n *node.Node, host Host) *Members { return &Members{n: n, host: host} }

// Operations are all that can be asked for.
func (ms *Members) Operations() []ops.Spec {
	const other = ops.Lock | ops.DataNode | ops.Snapshot | ops.ReplicaOutage
	return []ops.Spec{
		ops.Implement(api.OpLeave, ops.Lock|ops.ReplicaOutage, ms.planLeave, ms.leaveAsAsked),
		ops.Implement(api.OpMemberRemove, other, ms.planRemove, ms.remove),
		ops.Implement(api.OpMemberReplace, other, ms.planReplace, ms.offerPlace),
	}
}

// Endpoints are what nodes ask of each other, and the command line of all.
func (ms *Members) Endpoints() []node.Endpoint {
	return []node.Endpoint{
		node.Anyone.Allow("POST "+cluster.PathJoin, ms.serveJoin),
		node.Anyone.Allow("GET "+cluster.PathHello, ms.serveJoin),
		node.Nodes.Allow("POST "+cluster.PathRenew, ms.serveRenewal),
		node.Nodes.Allow("POST "+PathLeave, ms.serveLeave),
		node.Members.Allow("GET "+pathTraces, ms.serveTraces),
		node.DataMembers.Allow("POST "+pathRetire, ms.serveRetire),
		node.Operator.Allow("GET /v1/tokens", ms.serveTokens),
		node.Operator.Allow("POST /v1/tokens", api.Answers(ms.createToken)),
		node.Operator.Allow("DELETE /v1/tokens/{id}", ms.serveRevoke),
		node.Operator.Allow("GET /v1/members", ms.serveList),
	}
}
