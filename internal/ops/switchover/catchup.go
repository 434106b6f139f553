package switchover

import (
	"context"

	"pgha/internal/base/stall"
	"pgha/internal/node"
)

// WatchCatchUp reports the shrinking lag of a replica as the progress of ctx, until stop is called.
func WatchCatchUp(ctx context.Context, n *node.Node, replica string) (stop func()) {
	var lag stall.Backlog
	return stall.Watch(ctx, func(ctx context.Context) bool {
		for _, m := range n.Status(ctx).Members {
			if m.Name == replica && m.ReplayLag() > 0 {
				lag.Observe(ctx, m.ReplayLag())
			}
		}
		return false // Observe has reported any progress
	})
}
