package databases

import (
	"context"
	"sync"

	"pgha/internal/base/pgdata"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
)

// Feature declares the checks and repairs inside PostgreSQL. m and local are nil on a witness. postgres is the server's user.
func (m *Manager) Feature(n *node.Node, local *programs.Manager, postgres pgdata.Reader) ops.Feature {
	return ops.Feature{
		Endpoints: []node.Endpoint{
			node.DataMembers.Allow("GET "+PathFlushPosition, m.ServeFlushPosition),
			switchover.CheckpointTask.Endpoint(n, node.DataMembers),
		},
		Tasks: func() {
			switchover.CheckpointTask.Register(n, node.Action(func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, switchover.CheckpointTimeout)
				defer cancel()
				return m.Checkpoint(ctx)
			}))
		},
		DataLoops: ops.Loops{
			"release rows":              m.RunXminRelease,
			"watch the data directory":  func(ctx context.Context) error { return m.WatchDataDir(ctx, postgres) },
			"watch logical slots":       m.WatchLogicalSlots,
			"check roles":               m.MaintainRoles,
			"test clients' logins":      m.ProbeLogins,
			"check replaced files":      func(ctx context.Context) error { return m.CheckReplacedFiles(ctx, local.PendingRestarts) },
			"check what databases need": m.MonitorDependencies,
			"repair unlogged sequences": m.RepairSequences,
			"refresh table statistics":  m.RefreshStatistics,
			"limit PostgreSQL's log":    m.LimitLog,
		},
	}
}

// Start starts the monitors that must run as long as PostgreSQL does, even during shutdown.
func (m *Manager) Start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	wg.Go(func() { m.monitorSettings(ctx) })
	wg.Go(func() { m.watchImpostors(ctx) })
	wg.Go(func() { m.trackRecoveryPoint(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}
