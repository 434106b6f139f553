package restore

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/node/datasafety"
	"pgha/internal/pg/pgtool"
)

// If a host has no space for a second copy, or its data cannot be moved aside, a delta restore overwrites the live data.
// Afterwards only the states in the repository are recoverable.

// isOverwriting reports whether the operation may have modified the live data.
func (op operation) isOverwriting() bool { return op.Discard && op.Phase == phaseSwap }

// checkOverwrite checks, while the data is still intact, that the archived WAL reaches the recovery target.
func (r *replacer) checkOverwrite(ctx context.Context, op operation, control pgtool.Control) error {
	plan, err := r.planOverwrite(ctx, op.Target)
	if err == nil {
		_, err = r.withRemainingWAL(ctx, op, plan) // only for its checks
	}
	if err != nil || control.Timeline == 0 { // without WAL, no commit can be overwritten
		return err
	}
	passesArchive := plan.to.At.After(plan.last.at.Add(time.Second)) || plan.to.ArchiveEnd && r.disk.hasDatabase()
	if control.State != cleanShutdown && passesArchive {
		return cluster.Errorf(cluster.CodeConflict,
			"the last WAL was archived at %s, and later commits are only in the data that --discard would overwrite: choose an earlier time",
			formatTime(plan.last.at))
	}
	if !plan.to.At.IsZero() {
		_, err := plan.findStop(ctx, plan.first(), r.n.Config.Postgres.DataDir)
		if err != nil && !errors.As(err, new(laterBackupError)) { // an older backup serves then
			return err
		}
	}
	return checkLastWALArchived(plan, control)
}

// overwrite restores the target over this node's data. It resumes after an interruption.
func (r *replacer) overwrite(ctx context.Context, op operation) (out Result, err error) {
	if datasafety.Decide(datasafety.Facts{Occasion: datasafety.Revert, Node: op.Node, Primary: op.Node, Discard: op.Discard}).Action != datasafety.Delete {
		return out, fmt.Errorf("the data of %s is overwritten only with --discard", op.Node)
	}
	r.holder.downtime.Stopping.Lock() // keep Reconcile from stopping the recovering server
	defer r.holder.downtime.Stopping.Unlock()
	dataDir := filepath.Clean(r.n.Config.Postgres.DataDir)
	if mark, ok, err := readMarker(dataDir, op.ID); err != nil || ok {
		return mark.Result, err
	}
	plan, err := r.planOverwrite(ctx, op.Target)
	if err != nil {
		return out, asRefusal(err)
	}
	for i, c := range plan.candidates { // after a clean shutdown, the WAL's end also covers later targets
		plan.candidates[i].abandoned = c.abandoned ||
			op.CleanShutdown && c.timeline == op.StoppedTimeline && op.Stopped.Sub(plan.last.at) < archiveDelay
	}
	workspace := rebuildWorkspace(r.n, r.disk)
	workspace.existingData = dataDir
	workspace.highestTimeline = r.highestTimeline(ctx)
	workspace.external = r.captureExternalState(op)
	out, err = workspace.overwriteRecovery(plan, r.jobs.trackProgress()).restoreDurable(ctx, plan)
	if err != nil {
		return out, asRefusal(err)
	}
	return out, workspace.writeMarker(op.ID, out)
}

// planOverwrite plans a recovery that overwrites this node's data.
func (r *replacer) planOverwrite(ctx context.Context, t Target) (plan recoveryPlan, err error) {
	// A missing restore point would be detected only after the data was overwritten.
	if t.Point != "" && pointTime(ctx, r.n, t.Point).IsZero() {
		return plan, cluster.Errorf(cluster.CodeBadRequest,
			"the time of the restore point %q is unknown: with --discard give a time", t.Point)
	}
	if plan, err = r.planner.planRecovery(ctx, t); err != nil {
		return plan, err
	}
	dataDir := filepath.Clean(r.n.Config.Postgres.DataDir)
	backupDirs, err := plannedLinkedDirs(ctx, plan, dataDir)
	if err != nil {
		return plan, err
	}
	currentDirs, err := listLinkedDirs(dataDir)
	if err != nil {
		return plan, err
	}
	return plan, checkTablespacesInBackup(currentDirs, backupDirs)
}
