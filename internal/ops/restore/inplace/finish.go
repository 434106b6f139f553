package inplace

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/switchover"
)

// replicaFollowTimeout bounds the wait for a replica, so that a full reclone does not block other operations.
const replicaFollowTimeout = 3 * time.Minute

// finish archives the new timeline and waits for the replicas to follow it.
func (c *coordinator) finish(ctx context.Context, n *node.Node, run *ops.Run, op operation) (api.Restored, error) {
	out := api.Restored{Node: op.Node, To: op.To, Newest: op.Newest,
		Aside: filepath.Join(filepath.Dir(filepath.Clean(n.Config.Postgres.DataDir)), op.Aside), Until: op.Stopped.Add(formerDataTTL)}
	run.IfAborted("the database accepts writes, but its new timeline is not archived yet: repeat %s", op.resumeCommand())
	primary, err := n.Primary(ctx) // a failover may have come before a resumption
	if err != nil {
		return out, errors.Join(ops.ErrNotReady, err)
	}
	run.Report("%s: archiving the new timeline", primary.Name)
	if err := archivewal.On(ctx, n, primary.Name); err != nil && !errors.Is(err, archivewal.ErrDiscarded) { // backups may be off by now
		return out, fmt.Errorf("archive the new timeline: %w", err)
	}
	s, err := TimelineArchivedTask.RunOn(ctx, n, primary, node.None{})
	if err != nil {
		return out, message.NodeError(primary.Name, err)
	}
	out.Timeline = s.Timeline
	if !s.Archived {
		return out, fmt.Errorf("the history file of timeline %d is not archived: see pgha logs postgres on %s", s.Timeline, primary.Name)
	}
	run.IfAborted("the database accepts writes, but the replicas do not follow yet: pgha status")
	for _, other := range n.World().Members {
		if other.Role != cluster.RoleData || other.Name == primary.Name {
			continue
		}
		if !op.willFollow(ctx, n, other) {
			run.Report("%s does not replicate yet: see pgha status", other.Name)
			continue
		}
		waitCtx, cancel := context.WithTimeoutCause(ctx, replicaFollowTimeout, fmt.Errorf("not within %s", replicaFollowTimeout))
		err := ops.Yielding(ctx, run, func() error {
			return switchover.WaitFollowing(waitCtx, n, run, n.World().Settings.Async, other.Name, primary.Name)
		})
		cancel()
		if ctx.Err() != nil {
			return out, err
		}
		if err != nil {
			run.Report("%s is not replicating yet. A running rebuild continues automatically; otherwise run pgha reinit %s: "+
				"see pgha status", other.Name, other.Name)
		}
	}
	if backupsEnabled(n) {
		run.Report("a full backup follows automatically")
	}
	if op.Discard || op.WasEmpty {
		out.Aside, out.Until = "", time.Time{}
		return out, nil
	}
	if op.keepsFormerData() {
		out.Until = time.Time{}
		run.Report("the former data is in %s on %s, and may have newer commits; pgha never deletes it", out.Aside, op.Node)
		return out, nil
	}
	run.Report("the former data is in %s on %s; it is deleted at %s, or earlier if disk space runs low", out.Aside, op.Node, message.Time(out.Until))
	if !op.Undo && op.Rescue == nil {
		run.Report("until then pgha restore undo goes back to it")
	}
	return out, nil
}

// saveFinished stores the state without an operation, and waits until status shows that.
func (c *coordinator) saveFinished(ctx context.Context, run *ops.Run, state restoreState, rev int64) error {
	if err := c.state.save(ctx, state, rev); err != nil {
		return err
	}
	run.IfAborted("")
	awaitStatusCleared(ctx, c.n)
	return nil
}

// awaitStatusCleared waits until the status reflects the completed restore.
func awaitStatusCleared(ctx context.Context, n *node.Node) {
	start := time.Now()
	for n.World().RestoreUnfinished() && time.Since(start) < ops.QuorumTimeout && poll.Sleep(ctx, 50*time.Millisecond) {
		n.Wake()
	}
}
