package switchover

import (
	"context"
	"time"

	"pgha/internal/node"
	"pgha/internal/ops"
)

// damagedFollowTimeout lets Patroni finish the demotion. A server with damaged data may never start again.
const damagedFollowTimeout = 20 * time.Second

// LeaveDamagedPrimary switches over to target, and succeeds even if the former primary does not follow. It needs the cluster lock.
func LeaveDamagedPrimary(ctx context.Context, n *node.Node, steps ops.Steps, target string) error {
	if o, _, err := Observe(ctx, n); err == nil && o.NeedsAppointment(target) {
		if err := ops.PutWhileLocked(ctx, n, node.KeyMovingTo, target); err != nil {
			return err
		}
		if _, err := awaitAppointed(ctx, n, steps, target); err != nil {
			return err
		}
	}
	t := &tracker{n: n, steps: steps}
	if err := t.switchOver(ctx, target, false); err != nil {
		return err
	}
	followCtx, cancel := context.WithTimeout(ctx, damagedFollowTimeout)
	defer cancel()
	if err := t.waitFollowing(followCtx); followCtx.Err() == nil {
		return err
	}
	return context.Cause(ctx)
}
