package daemon

import (
	"context"

	"pgha/internal/base/priority"
)

// maintainCPUPriority keeps busy queries from starving etcd and the lease renewals. The daemon also runs without that protection.
func (d *Daemon) maintainCPUPriority(ctx context.Context) error {
	if err := priority.Maintain(ctx); err != nil {
		d.Log.Info("pgha runs at normal CPU priority, so saturated CPUs can cause a failover; its unit needs LimitNICE=-15", "err", err)
	}
	<-ctx.Done()
	return nil
}
