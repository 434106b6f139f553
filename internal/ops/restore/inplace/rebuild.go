package inplace

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/external"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/worker"
	"pgha/internal/pg/pgbackrest"
)

// rebuild builds the requested state, normally next to this node's data.
func (r *replacer) rebuild(ctx context.Context, _ node.None) (out engine.Result, err error) {
	op, err := r.assignedOperation(ctx, func(op operation) bool { return op.Phase == phaseRestore || op.isOverwriting() })
	if err != nil {
		return out, err
	}
	if err := r.postgres.CheckMounted(); err != nil { // the host may have rebooted since the plan
		return out, err
	}
	ctx, release, err := r.jobs.Begin(ctx, op.String())
	if err != nil {
		return out, err
	}
	defer release()
	if !op.Undo || op.FromRepo { // a deletion may have begun before its node saw the stored restore
		_, claim, err := worker.ClaimBackups(ctx, r.n, op.String(), false)
		if err != nil {
			return out, err
		}
		defer claim.Release()
	}
	if op.isOverwriting() {
		if err := r.archiveBeforeOverwrite(ctx, op); err != nil {
			return out, err
		}
		return r.overwrite(ctx, op)
	}
	if r.postgres.IsDatabaseRunning() {
		return out, fmt.Errorf("PostgreSQL is still running on %s", r.n.Config.Name)
	}
	if op.Undo && !op.FromRepo {
		out, err = r.resumeFormer(ctx, op)
		return out, message.AsRefusal(err)
	}
	control, err := r.archiveRemainingWAL(ctx, op)
	switch {
	case err != nil:
	case op.Discard:
		err = r.checkOverwrite(ctx, op, control)
	default:
		out, err = r.completeCopy(ctx, op, control)
	}
	return out, message.AsRefusal(err)
}

// cleanShutdown is the state in pg_control after which all commits are in complete WAL files.
const cleanShutdown = "shut down"

// archiveRemainingWAL archives the WAL that the stopped primary has left, so that its last state can be restored.
func (r *replacer) archiveRemainingWAL(ctx context.Context, op operation) (control pgdata.Control, err error) {
	if control, err = r.disk.ReadControl(ctx); err != nil {
		return control, err
	}
	if op.Target.IsLatest() && control.State != cleanShutdown {
		return control, cluster.Errorf(cluster.CodeConflict,
			"PostgreSQL on %s did not shut down cleanly, so its last commits are not archived: repeat the command", op.Node)
	}
	e, err := r.planner.Repository()
	if err != nil {
		return control, err
	}
	err = pushPendingWAL(ctx, e, r.n.Config.Postgres.DataDir)
	isExpendable := !r.disk.HasDatabase() && !op.replaysRemainingWAL()
	if err != nil && (isExpendable || op.Rescue != nil && !op.Discard) { // a rescue replays the WAL from where it is
		r.n.Log.Warn("cannot archive the WAL of the unusable data", "err", err)
		return control, nil
	}
	return control, err
}

// resumeFormer makes the data that a restore moved aside ready to serve again.
func (r *replacer) resumeFormer(ctx context.Context, op operation) (engine.Result, error) {
	p := rebuildWorkspace(r.n, r.disk)
	p.Dir, p.ExistingData = "", asidePath(r.n, op)
	p.HighestTimeline = r.highestTimeline(ctx)
	p.External = r.captureExternalState(op)
	if mark, ok, err := engine.ReadMarker(p.DataDir(), op.ID); err != nil || ok {
		return mark.Result, err
	}
	command := "/bin/false"
	if r.planner.HasRepository() { // the data has all its WAL, so a failing repository does not block the undo
		command = pgbackrest.RestoreCommand(r.n.Paths.BackupConf(), p.ExistingData)
	}
	out, err := p.Resume(ctx, command, r.jobs.TrackProgress())
	if err != nil {
		return out, err
	}
	return out, p.WriteMarker(op.ID, out)
}

// completeCopy finishes the copy of [PrepareTask] after the primary has stopped, or restores one if there is none.
func (r *replacer) completeCopy(ctx context.Context, op operation, control pgdata.Control) (out engine.Result, err error) {
	t, ready := op.Target, r.leftovers.takePrepared(op.ID)
	rec := r.newCopy(ctx, selection.Plan{To: t})
	// A promotion during the copy may have taken the same timeline number.
	if mark, ok, err := engine.ReadMarker(rec.DataDir(), op.ID); err != nil || ok && mark.Timeline > rec.HighestTimeline {
		return mark.Result, err
	}
	defer func() {
		if err == nil {
			err = rec.WriteMarker(op.ID, out)
		}
		if err != nil {
			err = errors.Join(err, rec.Clear(context.WithoutCancel(ctx)))
		}
	}()
	if c := ready.unfinished; c != nil && c.Timeline == control.Timeline {
		c.WALEnd, err = archivedEnd(control)
		if err != nil {
			return out, err
		}
		out, err = rec.ContinueDurable(ctx, *c, nil)
		out.Warning = message.JoinWarnings(ready.warning, out.Warning)
		return out, err
	}
	if err := rec.Clear(ctx); err != nil {
		return out, err
	}
	plan, err := r.planReplacement(ctx, t)
	if err == nil {
		err = checkLastWALArchived(plan, control)
	}
	if err == nil {
		plan, err = r.withRemainingWAL(ctx, op, plan)
	}
	if err != nil {
		return out, err
	}
	rec = r.newCopy(ctx, plan)
	return rec.RestoreDurable(ctx, plan)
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
	if c := plan.First(); c.Timeline != control.Timeline || c.WALEnd+2*control.SegmentSize < end {
		return errNotArchived(errors.New("the repository lacks the last WAL file"))
	}
	return err
}

// newCopy is the recovery into a new directory that will replace this node's data.
func (r *replacer) newCopy(ctx context.Context, plan selection.Plan) *engine.Recovery {
	p := rebuildWorkspace(r.n, r.disk)
	p.HighestTimeline, p.External = r.highestTimeline(ctx), r.captureExternalState(operation{Target: plan.To})
	return p.ReplacementRecovery(filepath.Clean(r.n.Config.Postgres.DataDir), plan, r.jobs.TrackProgress())
}

// pushPendingWAL archives the WAL that a stopped primary left unarchived.
func pushPendingWAL(ctx context.Context, e selection.Repository, dataDir string) error {
	walDir := filepath.Join(dataDir, "pg_wal")
	ready, err := datadirs.List(filepath.Join(walDir, "archive_status"), "*.ready")
	if err != nil {
		return fmt.Errorf("list unarchived WAL: %w", err)
	}
	for _, statusFile := range ready {
		file := filepath.Join(walDir, strings.TrimSuffix(filepath.Base(statusFile), ".ready"))
		if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) {
			continue // the database is damaged
		}
		if err := e.Push(ctx, file); err != nil {
			return err
		}
	}
	return nil
}

// captureExternalState describes an in-place restore or its undo. Call it before the present data is moved or overwritten.
func (r *replacer) captureExternalState(op operation) external.State {
	state := external.State{Rewound: op.rewinds(), Slots: external.SlotsOnDisk(r.n.Config.Postgres.DataDir)}
	// The present data may be damaged, so Patroni's list counts too. But an undo must keep
	// the slots in the former data, which that list still has shortly after the restore.
	if !op.Undo || op.FromRepo {
		state.Slots = append(state.Slots, external.DeclaredSlots(r.n.World().View.Config)...)
	}
	return state
}
