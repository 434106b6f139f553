package gatekeeper

import (
	"context"
	"time"

	"pgha/internal/base/schedule"
	"pgha/internal/pg/postgres"
)

const (
	// sizesTimeout bounds the query for database sizes. The interval grows beyond minSizesInterval so that the query runs about
	// 1% of the time.
	sizesTimeout     = 30 * time.Second
	minSizesInterval = time.Minute
	// sizesStartDelay applies until PostgreSQL responds.
	sizesStartDelay = 5 * time.Second
	// maxSizedDatabases limits the databases with a size metric.
	maxSizedDatabases = 20
)

// sizesJob reads the database sizes. A failed read discards the cached values.
func (k *Keeper) sizesJob() schedule.Job {
	wait := sizesStartDelay
	run := func(ctx context.Context) error {
		// This is not in While, or each late probe would discard the sizes.
		if kind := k.deps.Watcher.Latest().Kind; kind != postgres.Primary && kind != postgres.Recovery {
			k.sizes.Store(nil)
			wait = sizesStartDelay
			return nil
		}
		start := time.Now()
		s, err := k.Stats.Sizes(ctx, maxSizedDatabases, sizesTimeout)
		if err != nil {
			k.n.Log.Debug("cannot read database sizes for the metrics", "err", err)
			k.sizes.Store(nil)
		} else {
			k.sizes.Store(&s)
		}
		wait = max(minSizesInterval, (100 * time.Since(start)).Round(time.Minute))
		return nil
	}
	return schedule.Job{
		Name: "measure the databases", Every: 100 * sizesTimeout, Sooner: func() time.Duration { return wait }, WaitFirst: true, Run: run,
	}
}
