package diskspace

import (
	"context"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// pollInterval is short, because a few queries can write gigabytes in seconds.
const pollInterval = time.Second

// Feature declares the warning and the cancellation. They have a loop each, because finding the largest consumer can take long.
func Feature(n *node.Node) ops.Feature {
	var warnings atomic.Value
	warn := func(ctx context.Context) error {
		histories := map[string]*history{}
		for node.WaitTick(ctx, pollInterval) {
			warnings.Store(checkDisks(n, histories))
		}
		return nil
	}
	limit := func(ctx context.Context) error {
		c := canceller{n: n}
		for node.WaitTick(ctx, pollInterval) {
			for _, dir := range watchedDirs(n) {
				c.relieve(ctx, dir, diskuse.Measure(dir))
			}
		}
		return nil
	}
	return ops.Feature{
		DataLoops: ops.Loops{"warn of filling disks": warn, "limit temporary files": limit},
		// A warning is not recorded as a problem of the node, which would roll back an upgrade from a version without it.
		DataReport: func(_ context.Context, r *api.Report) {
			current, _ := warnings.Load().(api.Conditions)
			r.Conditions = append(r.Conditions, current...)
		},
	}
}
