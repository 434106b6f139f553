package daemon

import (
	"context"

	"pgha/api"
	"pgha/internal/daemon/contact"
	"pgha/internal/node"
	"pgha/internal/ops/drill"
	"pgha/internal/ops/restart"
	"pgha/internal/ops/rolling"
	"pgha/internal/ops/sessions"
	"pgha/internal/ops/settings"
	"pgha/internal/ops/switchover"
)

// registerTasks registers the handlers of the tasks that data nodes send each other.
func (n *Daemon) registerTasks() {
	contact.RegisterTasks(n.Node)
	drill.RegisterTasks(n.Node)
	settings.RegisterFloatingTasks(n.Node)
	n.hostEvents.RegisterTasks()
	n.notifier.RegisterTasks()
	restart.ReloadTask.Register(n.Node, func(ctx context.Context, _ node.None) (none node.None, err error) {
		return none, n.programs.Reload(ctx)
	})
	restart.RestartTask.Register(n.Node, func(ctx context.Context, _ node.None) (none node.None, err error) {
		// Notify the gate first: a primary that stops unexpectedly causes an immediate failover.
		defer n.holds.BeginRestart()()
		return none, n.databases.Restart(ctx)
	})
	restart.RestartProcessesTask.Register(n.Node, func(ctx context.Context, _ node.None) (out restart.RestartedProcesses, err error) {
		out.Parts, err = n.programs.RestartOutdated(ctx)
		return out, err
	})
	rolling.PackagesTask.Register(n.Node,
		func(ctx context.Context, _ node.None) (api.PackagesReport, error) { return n.programs.Packages(ctx) })
	rolling.UpgradePackagesTask.Register(n.Node, func(ctx context.Context, _ node.None) (out rolling.UpgradedPackages, err error) {
		out.Changed, err = n.programs.UpgradePackages(ctx)
		return out, err
	})
	rolling.SetAsideTask.Register(n.Node, func(ctx context.Context, in rolling.SetAsideRequest) (out rolling.SetAsideResult, err error) {
		out.Path, err = n.programs.SetAside(ctx, in.Bytes, in.Primary)
		return out, err
	})
	rolling.DiscardTask.Register(n.Node, func(ctx context.Context, in rolling.DiscardRequest) (none node.None, err error) {
		return none, n.programs.Discard(ctx, in.Primary)
	})
	switchover.CheckpointTask.Register(n.Node, func(ctx context.Context, _ node.None) (none node.None, err error) {
		ctx, cancel := context.WithTimeout(ctx, switchover.CheckpointTimeout)
		defer cancel()
		return none, n.databases.Checkpoint(ctx)
	})
	switchover.HoldTask.Register(n.Node, func(ctx context.Context, req switchover.HoldRequest) (node.None, error) {
		return n.keeper.PrepareStop(ctx, req, n.floating.Sync)
	})
	switchover.HoldNoticeTask.Register(n.Node, func(_ context.Context, notice switchover.HoldNotice) (node.None, error) {
		n.keeper.RecordHold(notice)
		return node.None{}, nil
	})
	switchover.CatchUpTask.Register(n.Node, func(ctx context.Context, req switchover.CatchUpRequest) (switchover.CatchUpResult, error) {
		return n.keeper.CatchUp(ctx, req)
	})
	switchover.ReleaseTask.Register(n.Node, func(ctx context.Context, _ node.None) (switchover.HoldResult, error) {
		return n.keeper.ReleaseHold(ctx)
	})
	settings.PreparePoolerTask.Register(n.Node, func(ctx context.Context, _ node.None) (none node.None, err error) {
		return none, n.programs.PreparePooler(ctx)
	})
	sessions.RegisterTasks(n.Node, n.borrowStatsConn)
	examineTask.Register(n.Node, n.examine)
	n.firewall.RegisterTasks()
	n.secrets.RegisterTasks()
	n.programs.RegisterTasks(n.Node)
	n.updates.RegisterTasks()
	n.backups.RegisterTasks()
	n.restores.Serve()
	n.restores.ServeTables()
	n.majorUpgrades.Serve()
}
