package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
)

// markerFile identifies the operation that restored a data directory. It is written when the data is complete.
const markerFile = "pgha.restored"

// Result describes a complete and verified restored database.
type Result struct {
	Timeline  uint32    `json:"timeline"`
	Newest    time.Time `json:"newest,omitzero"` // the last commit; zero if unknown
	Databases int       `json:"databases"`
	Size      int64     `json:"size"`
	Warning   string    `json:"warning,omitempty"`
	Notes     string    `json:"notes,omitempty"` // for the operator, one per line
}

// report prints the warning and the notes.
func (r Result) report(printf func(format string, args ...any)) {
	reportWarning(printf, r.Warning)
	for note := range strings.Lines(r.Notes) {
		printf("%s", strings.TrimSpace(note))
	}
}

// marker is the content of markerFile.
type marker struct {
	ID string `json:"id"`
	Result
}

// readMarker reads a data directory's marker. ok reports whether operation id wrote it.
func readMarker(dir, id string) (m marker, ok bool, err error) {
	err = fsx.ReadJSON(filepath.Join(dir, markerFile), &m)
	// An interrupted copy or rewind may have truncated the marker of an earlier restore.
	if errors.Is(err, fs.ErrNotExist) || errors.As(err, new(*json.SyntaxError)) {
		return marker{}, false, nil
	}
	return m, err == nil && m.ID == id, err
}

// rebuildWorkspace returns the workspace of an in-place restore.
func (m *Manager) rebuildWorkspace() Workspace {
	p := m.workspace("restoring")
	dirs, err := listLinkedDirs(filepath.Clean(m.n.Config.Postgres.DataDir))
	m.n.Problem(api.CodeDataLayout, err)
	for _, dir := range dirs {
		p.externalDirs = append(p.externalDirs, dir.pendingPath())
	}
	return p
}

// asidePath returns the path of an operation's former data.
func (m *Manager) asidePath(op operation) string {
	return filepath.Join(filepath.Dir(filepath.Clean(m.n.Config.Postgres.DataDir)), op.Aside)
}

// assignedOperation returns the current operation, or fails unless it matches and is assigned to this node.
func (m *Manager) assignedOperation(ctx context.Context, matches func(operation) bool) (op operation, err error) {
	c, _, err := m.state.FetchWithRetry(ctx)
	if err != nil {
		return op, err
	}
	if c.Current == nil || !matches(*c.Current) || c.Current.Node != m.n.Config.Name {
		return op, cluster.Errorf(cluster.CodeConflict, "no restore step is pending on %s", m.n.Config.Name)
	}
	return *c.Current, nil
}

// rebuild builds the requested state, normally next to this node's data.
func (m *Manager) rebuild(ctx context.Context, _ node.None) (out Result, err error) {
	op, err := m.assignedOperation(ctx, func(op operation) bool { return op.Phase == phaseRestore || op.isOverwriting() })
	if err != nil {
		return out, err
	}
	if err := m.deps.CheckMounted(); err != nil { // the host may have rebooted since the plan
		return out, err
	}
	ctx, release, err := m.beginJob(ctx, op.String())
	if err != nil {
		return out, err
	}
	defer release()
	if !op.Undo || op.FromRepo { // a deletion may have begun before its node saw the stored restore
		_, claim, err := m.claimBackups(ctx, op.String(), false)
		if err != nil {
			return out, err
		}
		defer claim.Release()
	}
	if op.isOverwriting() {
		if err := m.archiveBeforeOverwrite(ctx, op); err != nil {
			return out, err
		}
		return m.overwrite(ctx, op)
	}
	if m.deps.IsDatabaseRunning() {
		return out, fmt.Errorf("PostgreSQL is still running on %s", m.n.Config.Name)
	}
	if op.Undo && !op.FromRepo {
		out, err = m.resumeFormer(ctx, op)
		return out, asRefusal(err)
	}
	control, err := m.archiveRemainingWAL(ctx, op)
	switch {
	case err != nil:
	case op.Discard:
		err = m.checkOverwrite(ctx, op, control)
	default:
		out, err = m.completeCopy(ctx, op, control)
	}
	return out, asRefusal(err)
}

// cleanShutdown is the state in pg_control after which all commits are in complete WAL files.
const cleanShutdown = "shut down"

// archiveRemainingWAL archives the WAL that the stopped primary has left, so that its last state can be restored.
func (m *Manager) archiveRemainingWAL(ctx context.Context, op operation) (control pgtool.Control, err error) {
	if control, err = m.readControl(ctx); err != nil {
		return control, err
	}
	if op.Target.IsLatest() && control.State != cleanShutdown {
		return control, cluster.Errorf(cluster.CodeConflict,
			"PostgreSQL on %s did not shut down cleanly, so its last commits are not archived: repeat the command", op.Node)
	}
	e, err := m.engine()
	if err != nil {
		return control, err
	}
	err = pushPendingWAL(ctx, e, m.n.Config.Postgres.DataDir)
	isExpendable := !m.hasDatabase() && !op.replaysRemainingWAL()
	if err != nil && (isExpendable || op.Rescue != nil && !op.Discard) { // a rescue replays the WAL from where it is
		m.n.Log.Warn("cannot archive the WAL of the unusable data", "err", err)
		return control, nil
	}
	return control, err
}

// resumeFormer makes the data that a restore moved aside ready to serve again.
func (m *Manager) resumeFormer(ctx context.Context, op operation) (Result, error) {
	p := m.rebuildWorkspace()
	p.Dir, p.existingData = "", m.asidePath(op)
	p.highestTimeline = m.highestTimeline(ctx)
	p.external = m.captureExternalState(op)
	if mark, ok, err := readMarker(p.dataDir(), op.ID); err != nil || ok {
		return mark.Result, err
	}
	command := "/bin/false"
	if m.deps.Engine() != nil { // the data has all its WAL, so a failing repository does not block the undo
		command = pgbackrest.RestoreCommand(m.n.Paths.BackupConf(), p.existingData)
	}
	out, err := p.resume(ctx, command, m.trackProgress())
	if err != nil {
		return out, err
	}
	return out, p.writeMarker(op.ID, out)
}

// writeMarker records that operation id has completed the data.
func (w Workspace) writeMarker(id string, out Result) error {
	data, err := json.Marshal(marker{id, out})
	if err != nil {
		return fmt.Errorf("encode the mark of restored data: %w", err)
	}
	return fsx.WriteFile(filepath.Join(w.dataDir(), markerFile), data, 0o600, w.UID, w.GID)
}

// completeCopy finishes the copy of [PrepareTask] after the primary has stopped, or restores one if there is none.
func (m *Manager) completeCopy(ctx context.Context, op operation, control pgtool.Control) (out Result, err error) {
	t, ready := op.Target, m.takePrepared(op.ID)
	rec := m.newCopy(ctx, recoveryPlan{to: t})
	// A promotion during the copy may have taken the same timeline number.
	if mark, ok, err := readMarker(rec.dataDir(), op.ID); err != nil || ok && mark.Timeline > rec.highestTimeline {
		return mark.Result, err
	}
	defer func() {
		if err == nil {
			err = rec.writeMarker(op.ID, out)
		}
		if err != nil {
			err = errors.Join(err, rec.Clear(context.WithoutCancel(ctx)))
		}
	}()
	if c := ready.unfinished; c != nil && c.timeline == control.Timeline {
		c.walEnd, err = archivedEnd(control)
		if err != nil {
			return out, err
		}
		out, err = rec.continueDurable(ctx, *c, nil)
		out.Warning = joinWarnings(ready.warning, out.Warning)
		return out, err
	}
	if err := rec.Clear(ctx); err != nil {
		return out, err
	}
	plan, err := m.planReplacement(ctx, t)
	if err == nil {
		err = checkLastWALArchived(plan, control)
	}
	if err == nil {
		plan, err = m.withRemainingWAL(ctx, op, plan)
	}
	if err != nil {
		return out, err
	}
	rec = m.newCopy(ctx, plan)
	return rec.restoreDurable(ctx, plan)
}

// archivedEnd is where the archived WAL of a cleanly stopped primary ends: its shutdown checkpoint is in a new file.
func archivedEnd(control pgtool.Control) (uint64, error) {
	checkpoint, err := pgbackrest.ParseLSN(control.Checkpoint)
	return checkpoint / control.SegmentSize * control.SegmentSize, err
}

// checkLastWALArchived refuses a restore to the latest state if the repository lacks the stopped primary's last WAL file.
func checkLastWALArchived(plan recoveryPlan, control pgtool.Control) error {
	if !plan.to.IsLatest() {
		return nil
	}
	end, err := archivedEnd(control)
	if c := plan.first(); c.timeline != control.Timeline || c.walEnd+2*control.SegmentSize < end {
		return errNotArchived(errors.New("the repository lacks the last WAL file"))
	}
	return err
}

// newCopy is the recovery into a new directory that will replace this node's data.
func (m *Manager) newCopy(ctx context.Context, plan recoveryPlan) *recovery {
	p := m.rebuildWorkspace()
	p.highestTimeline, p.external = m.highestTimeline(ctx), m.captureExternalState(operation{Target: plan.to})
	return p.replacementRecovery(filepath.Clean(m.n.Config.Postgres.DataDir), plan, m.trackProgress())
}

// pushPendingWAL archives the WAL that a stopped primary left unarchived.
func pushPendingWAL(ctx context.Context, e Engine, dataDir string) error {
	wal := filepath.Join(dataDir, "pg_wal")
	ready, err := listDir(filepath.Join(wal, "archive_status"), "*.ready")
	if err != nil {
		return fmt.Errorf("list unarchived WAL: %w", err)
	}
	for _, statusFile := range ready {
		file := filepath.Join(wal, strings.TrimSuffix(filepath.Base(statusFile), ".ready"))
		if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) {
			continue // the database is damaged
		}
		if err := e.Push(ctx, file); err != nil {
			return err
		}
	}
	return nil
}

// replacementRecovery returns a recovery whose result will replace the data directory live. Tablespaces and WAL stay on their disks.
func (w Workspace) replacementRecovery(live string, plan recoveryPlan, hooks progressHooks) *recovery {
	r := &recovery{Workspace: w, durable: true, besideLive: true, strict: true, hooks: hooks}
	r.layout = func(ctx context.Context, c candidate, opts *pgbackrest.RestoreOptions) error {
		dirs, err := c.linkedDirs(ctx, plan.engine, live)
		if err != nil {
			return err
		}
		for _, dir := range dirs {
			r.externalDirs = append(r.externalDirs, dir.pendingPath())
			dir.remap(opts, dir.pendingPath())
		}
		return r.recreate(ctx, r.Dir, r.dataDir())
	}
	return r
}

// resume continues former data from where it stopped, on a new timeline, so that its WAL is not confused with the WAL archived
// since. It changes no committed data and is idempotent.
func (w Workspace) resume(ctx context.Context, restoreCommand string, hooks progressHooks) (out Result, err error) {
	if info, err := patroni.InspectDataDir(w.dataDir()); err != nil || info.State != patroni.DataDirValid {
		return out, errors.Join(err, cluster.Errorf(cluster.CodeConflict, "%s no longer contains a database", w.dataDir()))
	}
	if err := w.killProcesses(ctx); err != nil {
		return out, err
	}
	if err := w.holdUnlogged(); err != nil {
		return out, err
	}
	if err := fsx.WriteFile(filepath.Join(w.dataDir(), "recovery.signal"), nil, 0o600, w.UID, w.GID); err != nil {
		return out, err
	}
	control, err := w.tools().ReadControl(ctx, w.dataDir())
	if err != nil {
		return out, err
	}
	r := recovery{Workspace: w, durable: true, hooks: hooks}
	overrides := map[string]string{"restore_command": restoreCommand, "recovery_target_timeline": "current"}
	return r.continueDurable(ctx, candidate{history: history{timeline: control.Timeline}}, overrides)
}

// killProcesses kills all processes in the workspace and keeps the data.
func (w Workspace) killProcesses(ctx context.Context) error {
	if err := pgtool.KillAllIn(ctx, w.dataDir()); err != nil {
		return err
	}
	// After a crash this file remains, and pgBackRest refuses a directory that has it.
	if err := fsx.RemoveAll(filepath.Join(w.dataDir(), "postmaster.pid")); err != nil {
		return fmt.Errorf("remove the lock file of a crashed server: %w", err)
	}
	if err := fsx.RemoveAll(w.RunDir); err != nil {
		return fmt.Errorf("remove the temporary instance's directory: %w", err)
	}
	return nil
}
