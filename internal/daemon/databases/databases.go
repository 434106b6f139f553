package databases

import (
	"context"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// askTimeout bounds a short request to this node's PostgreSQL or Patroni.
const askTimeout = 3 * time.Second

// Databases looks after what is inside this node's PostgreSQL.
type Databases struct {
	n    *node.Node
	host Host

	evidence evidence
	failed   failure

	mu    sync.Mutex
	needs needs
}

// Host is what the package is given of this node.
type Host struct {
	Watcher *postgres.Watcher
	// Owns says whether this node owns the gate.
	Owns func() bool
	// Patroni is the configuration of this node's Patroni.
	Patroni func(node.World) patroni.Config
	// Lost are the members that a recovery of the quorum left behind.
	Lost func() []cluster.Member
}

// New returns what looks after the databases of a node. It does nothing by itself.
func New(n *node.Node, host Host) *Databases { return &Databases{n: n, host: host} }

// Start begins what has to go on for as long as PostgreSQL does, also while the node stops.
func (d *Databases) Start(ctx context.Context) (end func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	wg.Go(func() { d.seekEvidence(ctx) })
	wg.Go(func() { d.endImpostors(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}

// ReportNeeds adds to this node's report what the databases need and this host has not,
// the packages in which it has what they use, and what they do not keep.
func (d *Databases) ReportNeeds(r *api.Report) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r.Lacks, r.Packages, r.Unlogged = d.needs.lacks, d.needs.packages, d.needs.unlogged
	r.Unseen, r.Silent = d.needs.unseen, d.needs.silent
}
