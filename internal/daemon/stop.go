package daemon

import (
	"context"
	"errors"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
	"pgha/systemd"
)

// Stall limits of the phases of a stop. The unit's TimeoutStopSec covers their sum and requestedStopTimeout, and stopExtension renews
// it with each progress.
const (
	// stopCheckpointLimit applies to the checkpoint that runs while clients can still write.
	stopCheckpointLimit = time.Minute
	stopSwitchoverLimit = 30 * time.Second
	stopProcessesLimit  = 2 * time.Minute
	stopExtension       = 4 * time.Minute
)

// extendStop returns a context whose progress keeps systemd from killing the daemon during a long checkpoint or shutdown.
func (d *Daemon) extendStop(ctx context.Context) context.Context {
	return stall.OnProgress(ctx, func() {
		d.markProgress()
		if err := systemd.ExtendTimeout(stopExtension); err != nil {
			d.Log.Warn("cannot notify systemd", "err", err)
		}
	})
}

// decideStop returns the node to switch over to before a stop, if any. reason is set if this node is the primary and cannot switch over.
func decideStop(self string, o switchover.Observation) (target, reason string) {
	if o.Leader != self {
		return "", ""
	}
	o.Urgent = true
	target, err := switchover.Decide(o, "")
	if err != nil {
		return "", err.Error()
	}
	return target, ""
}

// stopReason asks systemd why the daemon is being stopped.
func (d *Daemon) stopReason() systemd.StopReason {
	if d.opts.Foreground {
		return systemd.StopUnit
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return systemd.WhyStopping(ctx)
}

// switchOverBeforeStop switches over while all components still run, if PostgreSQL is going to stop with the node. It is best
// effort: a failure is reported, and the node stops anyway.
func (d *Daemon) switchOverBeforeStop(ctx context.Context, reason systemd.StopReason) {
	if d.keeper == nil || reason == systemd.RestartUnit || d.holds.StartsBlocked() || !d.HoldsLease() {
		return
	}
	err := stepDown(d.extendStop(ctx), d.databases.Checkpoint, func(ctx context.Context) error {
		defer d.WatchWork(ctx)()
		o, _, err := switchover.Observe(ctx, d.Node)
		if err != nil {
			return err
		}
		target, blocker := decideStop(d.Config.Name, o)
		switch {
		case blocker != "":
			return errors.New(blocker)
		case target == "":
			return nil
		}
		d.Event(api.EventRole, d.Config.Name, api.ActorPgha, "the node is stopping (%s): handing the primary over to %s first",
			reason, target)
		_, err = switchover.ExecuteUrgent(ctx, d.Node, ops.NewLogReporter(d.Log, "switchover before the stop"), target)
		return err
	})
	if err != nil {
		d.Event(api.EventFault, d.Config.Name, api.ActorPgha, "the node stops (%s) as the primary without having switched over: %v",
			reason, err)
	}
}

// stepDown runs a checkpoint and then the switchover, each with its own stall limit.
func stepDown(ctx context.Context, checkpoint, switchOver func(context.Context) error) error {
	_ = stall.Run(ctx, stopCheckpointLimit, checkpoint) // even a partial checkpoint shortens the next
	return stall.Run(ctx, stopSwitchoverLimit, switchOver)
}

// stopPrograms stops the children. Patroni is killed once etcd does not answer: it could not release its keys anyway, and would
// retry for its whole grace period before it stops PostgreSQL.
func (d *Daemon) stopPrograms(ctx context.Context) error {
	if d.programs == nil {
		return nil
	}
	watchCtx, stopWatching := context.WithCancel(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer stopWatching()
	watch.Go(func() {
		if !awaitEtcdSilence(watchCtx, d.readFromQuorum) || d.programs.Patroni.Status().PID == 0 {
			return
		}
		prepareCtx, cancel := context.WithTimeout(watchCtx, ops.QuorumTimeout)
		defer cancel()
		_ = d.keeper.PrepareShutdown(prepareCtx)                                // PostgreSQL may be down already
		_ = d.programs.Patroni.Kill("the node stops, and etcd does not answer") // it may have exited meanwhile
	})
	return d.programs.Stop(ctx)
}

func (d *Daemon) readFromQuorum(ctx context.Context) error {
	c, err := d.Etcd()
	if err != nil {
		return err
	}
	_, err = c.Get(ctx, ops.LockKey(d.Node))
	return err
}

// awaitEtcdSilence returns true once read has failed for longer than an election takes, and false when ctx ends.
func awaitEtcdSilence(ctx context.Context, read func(context.Context) error) bool {
	answered := time.Now()
	for poll.Sleep(ctx, time.Second) {
		readCtx, cancel := context.WithTimeout(ctx, ops.QuorumTimeout)
		err := read(readCtx)
		cancel()
		if err == nil {
			answered = time.Now()
		} else if ctx.Err() == nil && time.Since(answered) >= ops.QuorumTimeout {
			return true
		}
	}
	return false
}
