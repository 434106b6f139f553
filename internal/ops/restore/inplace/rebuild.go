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

// rebuild serves [RebuildTask]. It builds the requested state, normally next to this node's data.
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
	if !op.resumesFormerData() { // a node may have begun to delete a backup before it saw the stored restore
		_, claim, err := worker.ClaimBackups(ctx, r.n, op.String())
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
	if op.resumesFormerData() {
		out, err = r.resumeFormer(ctx, op)
		return out, message.AsRefusal(err)
	}
	control, err := r.archiveRemainingWAL(ctx, op)
	if err != nil {
		return out, message.AsRefusal(err)
	}
	if op.Discard { // the overwrite itself follows in the next phase
		return out, message.AsRefusal(r.checkOverwrite(ctx, op, control))
	}
	out, err = r.completeCopy(ctx, op, control)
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
	rescueKeepsWAL := op.Rescue != nil && !op.Discard // it replays the WAL from where it is
	if err != nil && (isExpendable || rescueKeepsWAL) {
		r.n.Log.Warn("cannot archive the WAL of the unusable data", "err", err)
		return control, nil
	}
	return control, err
}

// resumeFormer makes the data that a restore moved aside ready to serve again.
func (r *replacer) resumeFormer(ctx context.Context, op operation) (engine.Result, error) {
	w := rebuildWorkspace(r.n, r.disk)
	w.Dir, w.ExistingData = "", asidePath(r.n, op)
	w.HighestTimeline = r.highestTimeline(ctx)
	w.External = r.captureExternalState(op)
	if mark, isComplete, err := engine.ReadMarker(w.DataDir(), op.ID); err != nil || isComplete {
		return mark.Result, err
	}
	command := "/bin/false"
	if r.planner.HasRepository() { // the data has all its WAL, so a failing repository does not block the undo
		command = pgbackrest.RestoreCommand(r.n.Paths.BackupConf(), w.ExistingData)
	}
	out, err := w.Resume(ctx, command, r.jobs.TrackProgress())
	if err != nil {
		return out, err
	}
	return out, w.WriteMarker(op.ID, out)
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
	if !op.resumesFormerData() {
		state.Slots = append(state.Slots, external.DeclaredSlots(r.n.World().View.Config)...)
	}
	return state
}
