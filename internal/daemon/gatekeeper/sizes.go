package gatekeeper

import (
	"context"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/pg/postgres"
)

const (
	// sizesTimeout bounds the query for database sizes. The interval grows beyond minSizesInterval so that the query runs at most
	// 1% of the time.
	sizesTimeout     = 30 * time.Second
	minSizesInterval = time.Minute
	// sizesRetryDelay applies while PostgreSQL is unavailable.
	sizesRetryDelay = 5 * time.Second
	// maxSizedDatabases limits the databases with a size metric.
	maxSizedDatabases = 20
)

// pollSizes periodically reads the database sizes. A failed read discards the cached values.
func (k *Keeper) pollSizes(ctx context.Context) {
	for wait := sizesRetryDelay; poll.Sleep(ctx, wait); {
		wait = sizesRetryDelay
		if kind := k.host.Watcher.Latest().Kind; kind != postgres.Primary && kind != postgres.Recovery {
			k.sizes.Store(nil)
			continue
		}
		start := time.Now()
		s, err := k.Stats.Sizes(ctx, maxSizedDatabases, sizesTimeout)
		if err != nil {
			k.n.Log.Debug("cannot read database sizes for the metrics", "err", err)
			k.sizes.Store(nil)
		} else {
			k.sizes.Store(&s)
		}
		wait = max(minSizesInterval, 100*time.Since(start))
	}
}
