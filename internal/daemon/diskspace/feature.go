package diskspace

import (
	"context"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// pollInterval is short, because a few queries can write gigabytes in seconds.
const pollInterval = time.Second

// Feature declares the warning and the cancellations. They have a job each, because finding the largest consumer can take long.
func Feature(n *node.Node) ops.Feature {
	var warnings atomic.Value
	histories := map[string]*history{}
	warn := func(context.Context) error {
		warnings.Store(checkDisks(n, histories))
		return nil
	}
	c := canceller{n: n}
	limit := func(ctx context.Context) error {
		for _, dir := range watchedDirs(n) {
			c.relieve(ctx, dir, diskuse.Measure(dir))
		}
		return nil
	}
	return ops.Feature{
		Tasks: n.RegisterClaimTasks,
		DataJobs: []schedule.Job{
			{Name: "warn of filling disks", Every: pollInterval, Run: warn},
			{Name: "limit temporary files", Every: pollInterval, Run: limit},
			scratchJob(n),
		},
		// A warning is not recorded as a problem of the node, which would roll back an upgrade from a version without it.
		DataReport: func(_ context.Context, r *api.Report) {
			current, _ := warnings.Load().(api.Conditions)
			r.Conditions = append(r.Conditions, current...)
			r.Claims = n.Claims()
		},
	}
}
