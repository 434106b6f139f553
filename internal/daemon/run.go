package daemon

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"pgha/api"
	"pgha/internal/base/stall"
	"pgha/internal/daemon/gatekeeper"
	"pgha/internal/daemon/startcheck"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/integrity"
	"pgha/internal/ops/upgrade"
	"pgha/systemd"
)

// Run runs the node until ctx ends or etcd has a fatal error. The reason for stopping decides whether the child processes keep
// running: see stop.
func (d *Daemon) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	d.cancelRun = cancel
	if err := d.firewall.Open(ctx); err != nil {
		return err
	}
	d.loadSavedState()
	tuneRuntime(false)
	// Apply the firewall before opening any listener.
	d.firewall.Reconcile(ctx)
	d.firewall.RouteFromOwnAddress(ctx)
	if d.Config.Role == cluster.RoleData {
		err := d.keeper.Install(ctx, gatekeeper.Deps{
			Log: d.opts.Log, Owners: d.owners, Watcher: d.watcher, Programs: d.programs, Holds: &d.holds, Backups: d.backups,
			WasReplica: d.image.Replica, DistrustReason: d.etcd.DistrustReason(), EtcdBlocker: d.etcd.PromotionBlocker,
			EtcdVerified: d.etcd.IsVerified, ConfigureHeartbeat: d.heartbeatConfigFunc(), OnTrial: d.image.OnTrial,
			CheckRewind: integrity.NewRewindGuard(d.Node).Answer, CheckReplay: integrity.NewReplayGuard(d.Node).Answer,
		})
		if err != nil {
			return err
		}
		d.keeper.Gate.SetSuperseded(d.selfFence.Following() != nil)
	}
	d.assemble()
	if d.Config.Role == cluster.RoleData {
		defer d.passOnGateMode(ctx)
		defer d.keeper.Start(ctx)()
		defer d.floating.Start(ctx)()
		defer d.databases.Start(ctx)()
	}

	d.Event(api.EventRestart, d.Config.Name, api.ActorPgha, "pgha %s has started", api.Version)
	startcheck.ReportRepairs(d.Node, d.fileRepairs)
	// Adopt the previous daemon's children before any step that can block: Patroni must not be without etcd for long.
	d.programs.Adopt(ctx)
	// The unit is ready once the daemon can report its status. A missing quorum must not make systemd restart it.
	if err := systemd.NotifyReady(); err != nil {
		d.Log.Warn("cannot notify systemd", "err", err)
	}
	d.setWatchdogTimeout(systemd.WatchdogInterval()) // a re-exec may have changed it
	pingCtx, stopPing := context.WithCancel(context.WithoutCancel(ctx))
	defer stopPing()
	go func() { _ = d.pingWatchdog(pingCtx) }() // continues during shutdown
	// The components outlive ctx until the switchover is done.
	componentCtx, stopComponents := context.WithCancel(context.WithoutCancel(ctx))
	defer stopComponents()
	group, runCtx := errgroup.WithContext(componentCtx)
	reason := systemd.Unknown
	group.Go(func() error {
		defer stopComponents()
		select {
		case <-runCtx.Done(): // a component failed
		case <-ctx.Done():
			if next := (*upgrade.Reexec)(nil); !errors.As(context.Cause(ctx), &next) {
				reason = d.stopReason()
				d.switchOverBeforeStop(runCtx, reason)
			}
		}
		return nil
	})
	runningLoops := startLoops(runCtx, group, d.loops())
	err := waitForComponents(ctx, runCtx, group)
	d.logAbandoned(runningLoops())
	if next := (*upgrade.Reexec)(nil); errors.As(context.Cause(ctx), &next) {
		return d.stopForReexec(next)
	}
	if ctx.Err() != nil {
		err = nil // asked to stop
	}
	return errors.Join(err, d.stop(ctx.Err() != nil, reason))
}

// loadSavedState reads the state that an earlier daemon left on disk.
func (d *Daemon) loadSavedState() {
	d.LoadMemberCache()
	d.Problem(api.CodeStateCache, d.LoadKnownState())
	d.etcd.LoadHashMismatch()
}

// stop shuts the node down in dependency order. Patroni stops first: if the switchover before the stop failed, it needs etcd to
// release the leader key.
func (d *Daemon) stop(requested bool, reason systemd.StopReason) error {
	var err error
	if !requested || reason == systemd.RestartUnit {
		d.Event(api.EventRestart, d.Config.Name, api.ActorPgha,
			"pgha stops and leaves Patroni, PostgreSQL and HAProxy running for the next daemon")
		err = errors.Join(d.keeper.ExtendLeaseForRestart(), d.programs.Detach(), d.heartbeat.Detach())
	} else {
		if err := systemd.NotifyStopping(); err != nil {
			d.Log.Warn("cannot notify systemd", "err", err)
		}
		d.Event(api.EventRestart, d.Config.Name, api.ActorPgha, "the node stops, PostgreSQL with it: %s", reason)
		d.holds.BlockStarts()
		ctx, cancel := stall.WithLimit(d.extendStop(context.Background()), stopProcessesLimit)
		defer cancel()
		err = errors.Join(d.stopPrograms(ctx), d.heartbeat.Stop(ctx))
	}
	err = errors.Join(err, d.FlushEvents())
	d.etcd.Stop()
	d.Log.Info("stopped")
	return err
}
