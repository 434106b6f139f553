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

// What each part of a stop may take, so that a host that shuts down is not held up for
// long. The unit gives it the time of all (TimeoutStopSec).
const (
	// stopCheckpoint is the disk's, while clients go on: whatever it has not written by then
	// is written while nobody can write.
	stopCheckpoint = time.Minute
	stopHandOver   = 30 * time.Second
	stopPrograms   = 2 * time.Minute
)

// decideStop says whether the node hands its leadership over before it stops, and
// to whom. why is set where it is the primary and cannot.
func decideStop(self string, o switchover.Observation) (to, why string) {
	if o.Leader != self {
		return "", ""
	}
	to, err := switchover.Decide(o, "")
	if err != nil {
		return "", err.Error()
	}
	return to, ""
}

// whyStopping asks systemd why the daemon was told to end.
func (n *Daemon) whyStopping() systemd.StopReason {
	if n.opts.Foreground {
		return systemd.StopUnit
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return systemd.WhyStopping(ctx)
}

// beforeStop hands the leadership over while everything still runs, if the node
// is going to stop with its PostgreSQL. It is best effort: what it could not do
// is told, and the node stops all the same.
func (n *Daemon) beforeStop(ctx context.Context, why systemd.StopReason) {
	if n.keeper == nil || why == systemd.RestartUnit || n.holds.Ended() || !n.keeper.Status().Self {
		return
	}
	err := stepDown(ctx, n.databases.Checkpoint, func(ctx context.Context) error {
		o, _, err := switchover.Observe(ctx, n.Node)
		if err != nil {
			return err
		}
		to, cannot := decideStop(n.Config.Name, o)
		switch {
		case cannot != "":
			return errors.New(cannot)
		case to == "":
			return nil
		}
		n.Event(api.EventRole, n.Config.Name, api.ActorPgha, "the node is to stop (%s): handing the primary over to %s first", why, to)
		_, err = switchover.Move(ctx, n.Node, ops.Logged(n.Log, "hand-over before the stop"), to, false)
		return err
	})
	if err != nil {
		n.Event(api.EventFault, n.Config.Name, api.ActorPgha, "the node stops (%s) as the primary without having switched over: %v", why, err)
	}
}

// stepDown hands over after a checkpoint, which takes none of the time for that.
func stepDown(ctx context.Context, checkpoint, handOver func(context.Context) error) error {
	disk, cancel := context.WithTimeout(ctx, stopCheckpoint)
	_ = checkpoint(disk) // the next one has less to write all the same
	cancel()
	ctx, cancel = context.WithTimeoutCause(ctx, stopHandOver, fmt.Errorf("not within %s", stopHandOver))
	defer cancel()
	return handOver(ctx)
}
