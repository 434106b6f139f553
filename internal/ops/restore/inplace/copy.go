package inplace

import (
	"context"
	"errors"
	"path/filepath"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/wal"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/selection"
)

// newCopy is the recovery into a new directory that will replace this node's data.
func (r *replacer) newCopy(ctx context.Context, plan selection.Plan) *engine.Recovery {
	w := rebuildWorkspace(r.n, r.disk)
	w.HighestTimeline, w.External = r.highestTimeline(ctx), r.captureExternalState(operation{Target: plan.To})
	return w.ReplacementRecovery(filepath.Clean(r.n.Config.Postgres.DataDir), plan, r.jobs.TrackProgress())
}

// completeCopy finishes the copy of [PrepareTask] after the primary has stopped, or restores one if there is none.
// After a failure the copy is deleted.
func (r *replacer) completeCopy(ctx context.Context, op operation, control pgdata.Control) (engine.Result, error) {
	paused := r.leftovers.takePrepared(op.ID)
	existing := r.newCopy(ctx, selection.Plan{To: op.Target}) // it copies no backup, so it needs no candidates
	mark, isComplete, err := engine.ReadMarker(existing.DataDir(), op.ID)
	if err != nil {
		return mark.Result, err
	}
	// A promotion during the copy may have taken the same timeline ID, and then the copy is made again.
	if isComplete && mark.Timeline > existing.HighestTimeline {
		return mark.Result, nil
	}
	if paused != nil && paused.from.Timeline == control.Timeline {
		result, err := paused.finish(ctx, existing, control)
		return result, markOrDelete(ctx, existing, op.ID, result, err)
	}
	if err := existing.Clear(ctx); err != nil {
		return engine.Result{}, deleteFailedCopy(ctx, existing, err)
	}
	plan, err := r.planAfterStop(ctx, op, control)
	if err != nil {
		return engine.Result{}, deleteFailedCopy(ctx, existing, err)
	}
	recovery := r.newCopy(ctx, plan)
	result, err := recovery.RestoreDurable(ctx, plan)
	return result, markOrDelete(ctx, recovery, op.ID, result, err)
}

// finish replays the rest of the WAL of the stopped primary, whose pg_control is given.
func (p pausedReplay) finish(ctx context.Context, recovery *engine.Recovery, control pgdata.Control) (engine.Result, error) {
	end, err := archivedEnd(control)
	if err != nil {
		return engine.Result{}, err
	}
	p.from.WALEnd = end
	result, err := recovery.ContinueDurable(ctx, p.from, nil)
	result.Warning = message.JoinWarnings(p.skipped, result.Warning)
	return result, err
}

// planAfterStop plans a new copy that includes the last WAL of the stopped primary, whose pg_control is given.
func (r *replacer) planAfterStop(ctx context.Context, op operation, control pgdata.Control) (selection.Plan, error) {
	plan, err := r.planReplacement(ctx, op.Target)
	if err != nil {
		return plan, err
	}
	if err := checkLastWALArchived(plan, control); err != nil {
		return plan, err
	}
	return r.withRemainingWAL(ctx, op, plan)
}

// markOrDelete concludes a recovery that has returned result and err: it marks the copy as complete for the restore id, or deletes it.
func markOrDelete(ctx context.Context, recovery *engine.Recovery, id string, result engine.Result, err error) error {
	if err == nil {
		err = recovery.WriteMarker(id, result)
	}
	if err != nil {
		return deleteFailedCopy(ctx, recovery, err)
	}
	return nil
}

// deleteFailedCopy deletes a copy even if ctx is canceled, and returns cause with any error of the deletion.
func deleteFailedCopy(ctx context.Context, recovery *engine.Recovery, cause error) error {
	return errors.Join(cause, recovery.Clear(context.WithoutCancel(ctx)))
}

// archivedEnd is where the archived WAL of a cleanly stopped primary ends: its shutdown checkpoint is in a new file.
func archivedEnd(control pgdata.Control) (uint64, error) {
	checkpoint, err := wal.ParseLSN(control.Checkpoint)
	return checkpoint / control.SegmentSize * control.SegmentSize, err
}

// checkLastWALArchived refuses a restore to the latest state if the repository lacks the stopped primary's last WAL file.
func checkLastWALArchived(plan selection.Plan, control pgdata.Control) error {
	if !plan.To.IsLatest() {
		return nil
	}
	end, err := archivedEnd(control)
	c := plan.First()
	repositoryEnd := c.WALEnd + 2*control.SegmentSize // WALEnd is the start of the last archived file but one
	if c.Timeline != control.Timeline || repositoryEnd < end {
		return errNotArchived(errors.New("the repository lacks the last WAL file"))
	}
	return err
}
