package node

import (
	"context"
	"time"

	"pgha/internal/base/stall"
	"pgha/internal/pg/pgprogress"
)

// SetWork publishes what this node's PostgreSQL is busy with.
func (n *Node) SetWork(work pgprogress.Work) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.work = work
}

// Work returns the last known work of a node's PostgreSQL: a recovery, a shutdown, a transfer, or a checkpoint that a session waits
// for. It can be 10 s old. Version 0.5.0 reports none.
func (n *Node) Work(name string) pgprogress.Work {
	if name != n.Config.Name {
		return n.Peers.LastReport(name).Postgres.Work
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.work
}

// WatchWork reports the [Node.Work] of the named nodes, or else of all data nodes, as the progress of ctx until stop is called.
// A limit that relies on it must be at least 30 s.
func (n *Node) WatchWork(ctx context.Context, names ...string) (stop func()) {
	return stall.Watch(ctx, n.WorkProbe(names...))
}

// WorkProbe returns the probe of [Node.WatchWork].
func (n *Node) WorkProbe(names ...string) stall.Probe {
	probes := map[string]stall.Probe{}
	return func(ctx context.Context) (advanced bool) {
		watched := names
		if len(watched) == 0 {
			watched = n.DataNodes()
		}
		for _, name := range watched {
			if probes[name] == nil {
				probes[name] = pgprogress.Follow(func() pgprogress.Work { return n.Work(name) })
			}
			advanced = probes[name](ctx) || advanced
		}
		return advanced
	}
}

// WhileWorking is [stall.WithLimit] with [Node.WatchWork]. It replaces a timeout in a wait for PostgreSQL.
func (n *Node) WhileWorking(ctx context.Context, limit time.Duration, names ...string) (context.Context, context.CancelFunc) {
	ctx, cancel := stall.WithLimit(ctx, limit)
	n.WatchWork(ctx, names...) // ends with ctx
	return ctx, cancel
}
