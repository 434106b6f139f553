package inplace

import (
	"context"
	"errors"
	"fmt"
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

// finish is [phaseFollow], the last phase. It archives the new timeline, waits for the replicas to follow it, and ends the operation.
func (s *stage) finish(ctx context.Context) (api.Restored, error) {
	op := s.op
	out := api.Restored{Node: op.Node, To: op.To, Newest: op.Newest, Aside: asidePath(s.n, op), Until: op.Stopped.Add(formerDataTTL)}
	s.run.IfAborted("the database accepts writes, but its new timeline is not archived yet: repeat %s", op.resumeCommand())
	primary, err := s.n.Primary(ctx) // not op.Node, if a failover came before the restore was resumed
	if err != nil {
		return out, errors.Join(ops.ErrNotReady, err)
	}
	out.Timeline, err = s.archiveTimeline(ctx, primary)
	if err != nil {
		return out, err
	}
	s.run.IfAborted("the database accepts writes, but the replicas do not follow yet: pgha status")
	if err := s.awaitReplicas(ctx, primary.Name); err != nil {
		return out, err
	}
	if backupsEnabled(s.n) {
		s.run.Report("a full backup follows automatically")
	}
	s.reportFormerData(&out)
	s.run.ReportWALConsumers(s.n.World().Settings.Slots)
	s.record.Current, s.record.Last = nil, &op
	if err := s.state.save(ctx, s.record, s.rev); err != nil {
		return out, err
	}
	s.run.IfAborted("")
	awaitStatusCleared(ctx, s.n)
	return out, nil
}

// archiveTimeline returns the primary's timeline, and fails unless its history file and its first WAL are in the repository.
func (s *stage) archiveTimeline(ctx context.Context, primary cluster.Member) (uint32, error) {
	s.run.Report("%s: archiving the new timeline", primary.Name)
	err := archivewal.On(ctx, s.n, primary.Name)
	if err != nil && !errors.Is(err, archivewal.ErrDiscarded) { // backups may be off by now
		return 0, fmt.Errorf("archive the new timeline: %w", err)
	}
	status, err := TimelineArchivedTask.RunOn(ctx, s.n, primary, node.None{})
	if err != nil {
		return 0, message.NodeError(primary.Name, err)
	}
	if !status.Archived {
		return status.Timeline, fmt.Errorf("the history file of timeline %d is not archived: see pgha logs postgres on %s",
			status.Timeline, primary.Name)
	}
	return status.Timeline, nil
}

// awaitReplicas waits for each replica to follow the primary. A late replica is only reported; only the end of ctx is an error.
func (s *stage) awaitReplicas(ctx context.Context, primary string) error {
	for _, m := range s.n.World().Members {
		if m.Role != cluster.RoleData || m.Name == primary {
			continue
		}
		if !s.op.willFollow(ctx, s.n, m) {
			s.run.Report("%s does not replicate yet: see pgha status", m.Name)
			continue
		}
		waitCtx, cancel := context.WithTimeoutCause(ctx, replicaFollowTimeout, fmt.Errorf("not within %s", replicaFollowTimeout))
		err := ops.Yielding(ctx, s.run, func() error {
			return ops.WhileCopying(waitCtx, s.n, s.run, []string{m.Name}, func(ctx context.Context) error {
				return switchover.WaitFollowing(ctx, s.n, s.run, s.n.World().Settings.Async, m.Name, primary)
			})
		})
		cancel()
		if ctx.Err() != nil {
			return err
		}
		switch {
		case errors.Is(err, ops.ErrKeepsFailing), errors.Is(err, ops.ErrCopyFails):
			s.run.Report("%s is not replicating: %v", m.Name, err)
		case err != nil:
			s.run.Report("%s is not replicating yet. A running rebuild continues automatically; otherwise run pgha reinit %s: "+
				"see pgha status", m.Name, m.Name)
		}
	}
	return nil
}

// reportFormerData says where the former data is and how long it is kept. It clears the fields of out that do not apply.
func (s *stage) reportFormerData(out *api.Restored) {
	switch op := s.op; {
	case op.Discard || op.WasEmpty:
		out.Aside, out.Until = "", time.Time{}
	case op.keepsFormerData():
		out.Until = time.Time{}
		s.run.Report("the former data is in %s on %s, and may have newer commits; pgha never deletes it", out.Aside, op.Node)
	default:
		s.run.Report("the former data is in %s on %s; it is deleted at %s, or earlier if disk space runs low",
			out.Aside, op.Node, message.Time(out.Until))
		if !op.Undo && op.Rescue == nil {
			s.run.Report("until then pgha restore undo goes back to it")
		}
	}
}

// awaitStatusCleared waits until the status reflects the completed restore.
func awaitStatusCleared(ctx context.Context, n *node.Node) {
	start := time.Now()
	for n.World().RestoreUnfinished() && time.Since(start) < ops.QuorumTimeout && poll.Sleep(ctx, 50*time.Millisecond) {
		n.Wake()
	}
}
