// Package etcd runs the node's etcd member: its startup, its access control, the comparison of its data with that of its peers, and
// the cluster-wide duties of its leader.
package etcd

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"pgha/embedded"
	"pgha/internal/daemon/gatekeeper"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/ops/member"
	"pgha/internal/ops/recovery"
)

// Deps holds what the member needs from the daemon.
type Deps struct {
	Log       *slog.Logger // without a "component" attribute
	Started   time.Time    // when the daemon started
	SelfFence *selffence.Monitor
	// Keeper is nil on a witness.
	Keeper *gatekeeper.Keeper
	// Recovery replaces the stopped member's data, to join a new generation or to start a restored cluster.
	Recovery *recovery.Recovery
	Members  *member.Manager
	// NextInterrupted names the node that a host event will pause next, or returns "".
	NextInterrupted func() string
	// OnStatus receives the running member's status about once a second.
	OnStatus func(embedded.Status)
}

// Local is this node's etcd member, whether it runs or not.
type Local struct {
	n    *node.Node
	deps Deps

	server       atomic.Pointer[embedded.Server] // changed by Publish
	trust        atomic.Pointer[[]byte]          // the CA certificates that it was started with
	jobs         chan etcdJob                    // run while the member is stopped
	bootstrapped atomic.Bool                     // current State.Bootstrapped; State itself is immutable
	dataLost     atomic.Bool                     // the last start found its data missing or damaged
	hashChecked  atomic.Bool                     // compared with its peers since the host booted

	mu               sync.Mutex
	hashInconclusive string // why the comparison is inconclusive
	hashMismatch     string // why the gate distrusts the member
	restartBlocker   string // why its restart must wait
}

// New returns the member of n, which is not running yet.
func New(n *node.Node, deps Deps) *Local {
	l := &Local{n: n, deps: deps, jobs: make(chan etcdJob)}
	l.bootstrapped.Store(n.State.Bootstrapped)
	return l
}

// Attach sets the dependencies, for a caller that needs l to construct them.
func (l *Local) Attach(deps Deps) { l.deps = deps }

// Server returns the running member, or nil.
func (l *Local) Server() *embedded.Server { return l.server.Load() }

// IsVerified reports whether the member's data was compared with that of its peers since the host booted.
func (l *Local) IsVerified() bool { return l.hashChecked.Load() }

// Stop withdraws and stops the member, after [Local.Run] has returned.
func (l *Local) Stop() {
	if srv := l.Server(); srv != nil {
		l.Publish(nil)
		srv.Stop()
	}
}
