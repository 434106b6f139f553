package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pgha/api"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
	"pgha/systemd"
)

// Timeouts for the phases of a stop, so that a host shutdown is not delayed for long. The unit's TimeoutStopSec covers their sum.
const (
	// stopCheckpointTimeout bounds the checkpoint that runs while clients can still write. Any remaining pages are flushed while
	// writes are blocked.
	stopCheckpointTimeout = time.Minute
	stopSwitchoverTimeout = 30 * time.Second
	stopProcessesTimeout  = 2 * time.Minute
)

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
	if d.keeper == nil || reason == systemd.RestartUnit || d.holds.StartsBlocked() || !d.keeper.Status().Self {
		return
	}
	err := stepDown(ctx, d.databases.Checkpoint, func(ctx context.Context) error {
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

// stepDown runs a checkpoint and then the switchover, each with its own timeout.
func stepDown(ctx context.Context, checkpoint, switchOver func(context.Context) error) error {
	checkpointCtx, cancel := context.WithTimeout(ctx, stopCheckpointTimeout)
	_ = checkpoint(checkpointCtx) // even a partial checkpoint shortens the next
	cancel()
	ctx, cancel = context.WithTimeoutCause(ctx, stopSwitchoverTimeout, fmt.Errorf("not within %s", stopSwitchoverTimeout))
	defer cancel()
	return switchOver(ctx)
}
