package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/node/datasafety"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
)

// If a host has no space for a second copy, or its data cannot be moved aside, a delta restore overwrites the live data.
// Afterwards only the states in the repository are recoverable.

// isOverwriting reports whether the operation may have modified the live data.
func (op operation) isOverwriting() bool { return op.Discard && op.Phase == phaseSwap }

// checkOverwrite checks, while the data is still intact, that the archived WAL reaches the recovery target.
func (m *Manager) checkOverwrite(ctx context.Context, op operation, control pgtool.Control) error {
	plan, err := m.planOverwrite(ctx, op.Target)
	if err == nil {
		_, err = m.withRemainingWAL(ctx, op, plan) // only for its checks
	}
	if err != nil || control.Timeline == 0 { // without WAL, no commit can be overwritten
		return err
	}
	passesArchive := plan.to.At.After(plan.last.at.Add(time.Second)) || plan.to.ArchiveEnd && m.hasDatabase()
	if control.State != cleanShutdown && passesArchive {
		return cluster.Errorf(cluster.CodeConflict,
			"the last WAL was archived at %s, and later commits are only in the data that --discard would overwrite: choose an earlier time",
			formatTime(plan.last.at))
	}
	if !plan.to.At.IsZero() {
		_, err := plan.findStop(ctx, plan.first(), m.n.Config.Postgres.DataDir)
		if err != nil && !errors.As(err, new(laterBackupError)) { // an older backup serves then
			return err
		}
	}
	return checkLastWALArchived(plan, control)
}

// overwrite restores the target over this node's data. It resumes after an interruption.
func (m *Manager) overwrite(ctx context.Context, op operation) (out Result, err error) {
	if datasafety.Decide(datasafety.Facts{Occasion: datasafety.Revert, Node: op.Node, Primary: op.Node, Discard: op.Discard}).Action != datasafety.Delete {
		return out, fmt.Errorf("the data of %s is overwritten only with --discard", op.Node)
	}
	m.downtime.Stopping.Lock() // keep Reconcile from stopping the recovering server
	defer m.downtime.Stopping.Unlock()
	dataDir := filepath.Clean(m.n.Config.Postgres.DataDir)
	if mark, ok, err := readMarker(dataDir, op.ID); err != nil || ok {
		return mark.Result, err
	}
	plan, err := m.planOverwrite(ctx, op.Target)
	if err != nil {
		return out, asRefusal(err)
	}
	for i, c := range plan.candidates { // after a clean shutdown, the WAL's end also covers later targets
		plan.candidates[i].abandoned = c.abandoned ||
			op.CleanShutdown && c.timeline == op.StoppedTimeline && op.Stopped.Sub(plan.last.at) < archiveDelay
	}
	workspace := m.rebuildWorkspace()
	workspace.existingData = dataDir
	workspace.highestTimeline = m.highestTimeline(ctx)
	workspace.external = m.captureExternalState(op)
	out, err = workspace.overwriteRecovery(plan, m.trackProgress()).restoreDurable(ctx, plan)
	if err != nil {
		return out, asRefusal(err)
	}
	return out, workspace.writeMarker(op.ID, out)
}

// planOverwrite plans a recovery that overwrites this node's data.
func (m *Manager) planOverwrite(ctx context.Context, t Target) (plan recoveryPlan, err error) {
	// A missing restore point would be detected only after the data was overwritten.
	if t.Point != "" && m.pointTime(ctx, t.Point).IsZero() {
		return plan, cluster.Errorf(cluster.CodeBadRequest,
			"the time of the restore point %q is unknown: with --discard give a time", t.Point)
	}
	if plan, err = m.planRecovery(ctx, t); err != nil {
		return plan, err
	}
	dataDir := filepath.Clean(m.n.Config.Postgres.DataDir)
	backupDirs, err := plan.linkedDirs(ctx, dataDir)
	if err != nil {
		return plan, err
	}
	currentDirs, err := listLinkedDirs(dataDir)
	if err != nil {
		return plan, err
	}
	return plan, checkTablespacesInBackup(currentDirs, backupDirs)
}

// checkTablespacesInBackup refuses a tablespace that the backup lacks, which would leave a mix of current and restored data.
func checkTablespacesInBackup(currentDirs, backupDirs []linkedDir) error {
	for _, p := range currentDirs {
		if p.isTablespace() && !slices.ContainsFunc(backupDirs, func(t linkedDir) bool { return t.link == p.link }) {
			return cluster.Errorf(cluster.CodeConflict,
				"the tablespace in %s was created after the backup and cannot be restored from it: run pgha backup now, "+
					"and choose a time after that backup", p.path)
		}
	}
	return nil
}

// overwriteRecovery returns a recovery over existing data. pgBackRest copies only the files that differ.
func (w Workspace) overwriteRecovery(plan recoveryPlan, hooks progressHooks) *recovery {
	layout := func(ctx context.Context, c candidate, opts *pgbackrest.RestoreOptions) error {
		if err := w.killProcesses(ctx); err != nil {
			return err
		}
		currentDirs, err := listLinkedDirs(w.dataDir())
		if err != nil {
			return err
		}
		for _, dir := range append(currentDirs, linkedDir{path: w.dataDir()}) {
			if err := w.chownTree(dir.path); err != nil && !isMissing(dir.path) {
				return err
			}
		}
		if err := w.allowDelta(); err != nil {
			return err
		}
		backupDirs, err := c.linkedDirs(ctx, plan.engine, w.dataDir())
		for _, dir := range backupDirs {
			dir.remap(opts, dir.path)
		}
		opts.Delta = true
		return err
	}
	return &recovery{Workspace: w, layout: layout, durable: true, hooks: hooks}
}

// chownTree gives all files below dir to the PostgreSQL user. pgBackRest aborts at the first file of another owner, such as a
// symlink created by root, when the data is already inconsistent.
func (w Workspace) chownTree(dir string) error {
	open := fsx.OpenRoot
	if dir != w.dataDir() { // the path comes from a link in the data directory
		open = fsx.ChosenBy(w.UID).OpenRoot
	}
	root, err := open(dir)
	if err != nil {
		return fmt.Errorf("check the owner of the data: %w", err)
	}
	defer func() { _ = root.Close() }()
	err = fs.WalkDir(root.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		st, err := d.Info()
		if err != nil {
			return err
		}
		if owner, ok := st.Sys().(*syscall.Stat_t); ok && int(owner.Uid) == w.UID && int(owner.Gid) == w.GID {
			return nil
		}
		return root.Lchown(name, w.UID, w.GID)
	})
	if err != nil {
		return fmt.Errorf("change the data's owner to the PostgreSQL user: %w", err)
	}
	return nil
}
