package inplace

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"pgha/internal/base/pgdata"
	"pgha/internal/model/cluster"
	"pgha/internal/node/datasafety"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/points"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
)

// If a host has no space for a second copy, or its data cannot be moved aside, a delta restore overwrites the live data.
// Afterwards only the states in the repository are recoverable.

// checkOverwrite checks, while the data is still intact, that the archived WAL reaches the recovery target.
func (r *replacer) checkOverwrite(ctx context.Context, op operation, control pgdata.Control) error {
	plan, err := r.planOverwrite(ctx, op.Target)
	if err == nil {
		_, err = r.withRemainingWAL(ctx, op, plan) // only for its checks
	}
	if err != nil || control.Timeline == 0 { // without WAL, no commit can be overwritten
		return err
	}
	isAfterArchive := plan.To.At.After(plan.Last.At.Add(time.Second))
	rescuesOverDatabase := plan.To.ArchiveEnd && r.disk.HasDatabase()
	if control.State != cleanShutdown && (isAfterArchive || rescuesOverDatabase) {
		return cluster.Errorf(cluster.CodeConflict,
			"the last WAL was archived at %s, and later commits are only in the data that --discard would overwrite: choose an earlier time",
			message.Time(plan.Last.At))
	}
	if !plan.To.At.IsZero() {
		_, err := plan.FindStop(ctx, plan.First(), r.n.Config.Postgres.DataDir)
		if err != nil && !errors.As(err, new(selection.LaterBackupError)) { // in that case an older backup is used
			return err
		}
	}
	return checkLastWALArchived(plan, control)
}

// overwrite restores the target over this node's data. It resumes after an interruption.
func (r *replacer) overwrite(ctx context.Context, op operation) (out engine.Result, err error) {
	facts := datasafety.Facts{Occasion: datasafety.Revert, Node: op.Node, Primary: op.Node, Discard: op.Discard}
	if datasafety.Decide(facts).Action != datasafety.Delete {
		return out, fmt.Errorf("the data of %s is overwritten only with --discard", op.Node)
	}
	r.holder.downtime.Stopping.Lock() // keep Reconcile from stopping the recovering server
	defer r.holder.downtime.Stopping.Unlock()
	dataDir := filepath.Clean(r.n.Config.Postgres.DataDir)
	if mark, isComplete, err := engine.ReadMarker(dataDir, op.ID); err != nil || isComplete {
		return mark.Result, err
	}
	plan, err := r.planOverwrite(ctx, op.Target)
	if err != nil {
		return out, message.AsRefusal(err)
	}
	// If all WAL of the stopped timeline is archived, its end is also the state at any later time.
	isFullyArchived := op.CleanShutdown && op.Stopped.Sub(plan.Last.At) < selection.ArchiveDelay
	for i, c := range plan.Candidates {
		if isFullyArchived && c.Timeline == op.StoppedTimeline {
			plan.Candidates[i].Abandoned = true
		}
	}
	workspace := rebuildWorkspace(r.n, r.disk)
	workspace.ExistingData = dataDir
	workspace.HighestTimeline = r.highestTimeline(ctx)
	workspace.External = r.captureExternalState(op)
	out, err = workspace.OverwriteRecovery(plan, r.jobs.TrackProgress()).RestoreDurable(ctx, plan)
	if err != nil {
		return out, message.AsRefusal(err)
	}
	return out, workspace.WriteMarker(op.ID, out)
}

// planOverwrite plans a recovery that overwrites this node's data.
func (r *replacer) planOverwrite(ctx context.Context, t target.Target) (plan selection.Plan, err error) {
	// A missing restore point would be detected only after the data was overwritten.
	if t.Point != "" && points.Time(ctx, r.n, t.Point).IsZero() {
		return plan, cluster.Errorf(cluster.CodeBadRequest,
			"the time of the restore point %q is unknown: with --discard give a time", t.Point)
	}
	if plan, err = r.planner.Plan(ctx, t); err != nil {
		return plan, err
	}
	dataDir := filepath.Clean(r.n.Config.Postgres.DataDir)
	backupDirs, err := engine.PlannedLinkedDirs(ctx, plan, dataDir)
	if err != nil {
		return plan, err
	}
	currentDirs, err := datadirs.ListLinked(dataDir)
	if err != nil {
		return plan, err
	}
	return plan, engine.CheckTablespacesInBackup(currentDirs, backupDirs)
}
