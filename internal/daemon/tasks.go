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
func (d *Daemon) registerTasks() {
	contact.RegisterTasks(d.Node)
	drill.RegisterTasks(d.Node)
	settings.RegisterFloatingTasks(d.Node)
	d.hostEvents.RegisterTasks()
	d.notifier.RegisterTasks()
	restart.ReloadTask.Register(d.Node, func(ctx context.Context, _ node.None) (none node.None, err error) {
		return none, d.programs.Reload(ctx)
	})
	restart.RestartTask.Register(d.Node, func(ctx context.Context, _ node.None) (none node.None, err error) {
		// Notify the gate first: a primary that stops unexpectedly causes an immediate failover.
		defer d.holds.BeginRestart()()
		return none, d.databases.Restart(ctx)
	})
	restart.RestartProcessesTask.Register(d.Node, func(ctx context.Context, _ node.None) (out restart.RestartedProcesses, err error) {
		out.Parts, err = d.programs.RestartOutdated(ctx)
		return out, err
	})
	rolling.PackagesTask.Register(d.Node,
		func(ctx context.Context, _ node.None) (api.PackagesReport, error) { return d.programs.Packages(ctx) })
	rolling.UpgradePackagesTask.Register(d.Node, func(ctx context.Context, _ node.None) (out rolling.UpgradedPackages, err error) {
		out.Changed, err = d.programs.UpgradePackages(ctx)
		return out, err
	})
	rolling.SetAsideTask.Register(d.Node, func(ctx context.Context, in rolling.SetAsideRequest) (out rolling.SetAsideResult, err error) {
		out.Path, err = d.programs.SetAside(ctx, in.Bytes, in.Primary)
		return out, err
	})
	rolling.DiscardTask.Register(d.Node, func(ctx context.Context, in rolling.DiscardRequest) (none node.None, err error) {
		return none, d.programs.Discard(ctx, in.Primary)
	})
	switchover.CheckpointTask.Register(d.Node, func(ctx context.Context, _ node.None) (none node.None, err error) {
		ctx, cancel := context.WithTimeout(ctx, switchover.CheckpointTimeout)
		defer cancel()
		return none, d.databases.Checkpoint(ctx)
	})
	switchover.HoldTask.Register(d.Node, func(ctx context.Context, req switchover.HoldRequest) (node.None, error) {
		return d.keeper.PrepareStop(ctx, req, d.floating.Sync)
	})
	switchover.HoldNoticeTask.Register(d.Node, func(_ context.Context, notice switchover.HoldNotice) (node.None, error) {
		d.keeper.RecordHold(notice)
		return node.None{}, nil
	})
	switchover.CatchUpTask.Register(d.Node, func(ctx context.Context, req switchover.CatchUpRequest) (switchover.CatchUpResult, error) {
		return d.keeper.CatchUp(ctx, req)
	})
	switchover.ReleaseTask.Register(d.Node, func(ctx context.Context, _ node.None) (switchover.HoldResult, error) {
		return d.keeper.ReleaseHold(ctx)
	})
	settings.PreparePoolerTask.Register(d.Node, func(ctx context.Context, _ node.None) (none node.None, err error) {
		return none, d.programs.PreparePooler(ctx)
	})
	sessions.RegisterTasks(d.Node, d.telemetry.BorrowStatsConn)
	examineTask.Register(d.Node, d.examine)
	d.firewall.RegisterTasks()
	d.secrets.RegisterTasks()
	d.programs.RegisterTasks(d.Node)
	d.updates.RegisterTasks()
	d.backups.RegisterTasks()
	d.restores.Serve()
	d.restores.ServeTables()
	d.majorUpgrades.Serve()
}
