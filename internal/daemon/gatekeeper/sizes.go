package gatekeeper

import (
	"context"
	"time"

	"pgha/internal/node"
	"pgha/internal/pg/postgres"
)

const (
	// sizesTimeout bounds the look at the sizes of databases, and sizesEvery is the
	// least time between two. More than a hundredth of the time is not spent on it.
	sizesTimeout = 30 * time.Second
	sizesEvery   = time.Minute
	// sizesRetry is the pause while they are not known.
	sizesRetry = 5 * time.Second
	// sizesOf is how many databases have their size among the metrics.
	sizesOf = 20
)

// readSizes looks at PostgreSQL's sizes now and then. None are kept that could not be
// read anew.
func (g *Keeper) readSizes(ctx context.Context) {
	for wait := sizesRetry; node.Sleep(ctx, wait); {
		wait = sizesRetry
		if k := g.host.Watcher.Latest().Kind; k != postgres.Primary && k != postgres.Recovery {
			g.sizes.Store(nil)
			continue
		}
		began := time.Now()
		s, err := g.Stats.Sizes(ctx, sizesOf, sizesTimeout)
		if err != nil {
			g.n.Log.Debug("no sizes for the metrics", "err", err)
			g.sizes.Store(nil)
		} else {
			g.sizes.Store(&s)
		}
		wait = max(sizesEvery, 100*time.Since(began))
	}
}
