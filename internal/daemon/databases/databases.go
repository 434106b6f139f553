package databases

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// requestTimeout bounds a short request to the local PostgreSQL or Patroni.
const requestTimeout = 3 * time.Second

// Manager monitors and maintains the contents of the local PostgreSQL.
type Manager struct {
	n    *node.Node
	host Host

	evidence        evidence
	startFailure    startFailureCache
	recoveryPoint   atomic.Pointer[flushSample]
	probedDatabases atomic.Pointer[[]string]
	brokenLookups   sync.Map // names of the databases in which the pooler's function must be installed again

	mu   sync.Mutex
	deps dependencyState
}

// Host holds the dependencies that the daemon provides.
type Host struct {
	Watcher *postgres.Watcher
	// OwnsGate reports whether this node holds the write lease.
	OwnsGate func() bool
	// PatroniConfig returns the configuration of the local Patroni.
	PatroniConfig func(node.World) patroni.Config
	// LostMembers returns the members that a quorum recovery left behind.
	LostMembers func() []cluster.Member
}

// New returns a Manager. It starts no background work.
func New(n *node.Node, host Host) *Manager { return &Manager{n: n, host: host} }

// Start starts the monitors that must run as long as PostgreSQL does, even during shutdown.
func (d *Manager) Start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	wg.Go(func() { d.monitorSettings(ctx) })
	wg.Go(func() { d.watchImpostors(ctx) })
	wg.Go(func() { d.trackRecoveryPoint(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}

// ReportDependencies adds to r the dependencies that this host is missing, the packages that provide the others, the unlogged
// relations and the recovery point.
func (d *Manager) ReportDependencies(r *api.Report) {
	r.RecoveryPoint = d.RecoveryPoint()
	d.mu.Lock()
	defer d.mu.Unlock()
	r.Lacks, r.Packages, r.Unlogged = d.deps.missing, d.deps.packages, d.deps.unlogged
	r.Unseen, r.Silent = d.deps.unscanned, d.deps.unresponsive
}
