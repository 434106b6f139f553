package engine

import (
	"context"
	"errors"
	"path/filepath"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgsession"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/pg/maintain"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// RestoreScratch restores the plan's target into a server that is thrown away after use. A failure leaves nothing behind.
func (w Workspace) RestoreScratch(ctx context.Context, plan selection.Plan, readOnly bool, hooks Hooks) (Recovered, error) {
	r := Recovery{Workspace: w, readOnly: readOnly, Background: true, besideLive: true, Hooks: hooks}
	r.layout = func(ctx context.Context, _ selection.Candidate, opts *pgbackrest.RestoreOptions) error {
		opts.TablespaceDir = w.tablespacesDir()
		return w.recreate(ctx, w.Dir, w.DataDir(), w.tablespacesDir())
	}
	out, err := r.RecoverTo(ctx, plan)
	if err != nil {
		return out, errors.Join(err, w.Clear(context.WithoutCancel(ctx)))
	}
	// pg_dump fails on a broken unlogged sequence. If the repair fails, the other restored data is still useful.
	_, _ = maintain.NewSequenceRepair(pgsession.Local{SocketDir: w.SocketDir(), Port: Port, User: "postgres"}).Run(ctx)
	return out, nil
}

// ReplacementRecovery returns a recovery whose result will replace the data directory live. Tablespaces and WAL stay on their disks.
func (w Workspace) ReplacementRecovery(live string, plan selection.Plan, hooks Hooks) *Recovery {
	r := &Recovery{Workspace: w, durable: true, besideLive: true, strict: true, Hooks: hooks}
	r.layout = func(ctx context.Context, c selection.Candidate, opts *pgbackrest.RestoreOptions) error {
		dirs, err := BackupLinkedDirs(ctx, c, plan.Repository, live)
		if err != nil {
			return err
		}
		for _, dir := range dirs {
			r.ExternalDirs = append(r.ExternalDirs, dir.PendingPath())
			dir.Remap(opts, dir.PendingPath())
		}
		return r.recreate(ctx, r.Dir, r.DataDir())
	}
	return r
}

// OverwriteRecovery returns a recovery over existing data. pgBackRest copies only the files that differ.
func (w Workspace) OverwriteRecovery(plan selection.Plan, hooks Hooks) *Recovery {
	layout := func(ctx context.Context, c selection.Candidate, opts *pgbackrest.RestoreOptions) error {
		if err := w.KillProcesses(ctx); err != nil {
			return err
		}
		currentDirs, err := datadirs.ListLinked(w.DataDir())
		if err != nil {
			return err
		}
		for _, dir := range append(currentDirs, datadirs.Linked{Path: w.DataDir()}) {
			if err := w.ChownTree(dir.Path); err != nil && !datadirs.IsMissing(dir.Path) {
				return err
			}
		}
		if err := w.allowDelta(); err != nil {
			return err
		}
		backupDirs, err := BackupLinkedDirs(ctx, c, plan.Repository, w.DataDir())
		for _, dir := range backupDirs {
			dir.Remap(opts, dir.Path)
		}
		opts.Delta = true
		return err
	}
	return &Recovery{Workspace: w, layout: layout, durable: true, Hooks: hooks}
}

// allowDelta lets pgBackRest overwrite the remains of a database. pgBackRest refuses a directory with files unless PG_VERSION or
// backup.manifest is among them, so an empty manifest is created.
func (w Workspace) allowDelta() error {
	if !datadirs.IsMissing(filepath.Join(w.DataDir(), "PG_VERSION")) {
		return nil
	}
	return fsx.WriteFile(filepath.Join(w.DataDir(), "backup.manifest"), nil, 0o600, w.UID, w.GID)
}

// Resume starts data that a restore has moved aside, on a new timeline, so that its WAL is not confused with the WAL archived
// since. It changes no committed data and is idempotent.
func (w Workspace) Resume(ctx context.Context, restoreCommand string, hooks Hooks) (out Result, err error) {
	if info, err := patroni.InspectDataDir(w.DataDir()); err != nil || info.State != patroni.DataDirValid {
		return out, errors.Join(err, cluster.Errorf(cluster.CodeConflict, "%s no longer contains a database", w.DataDir()))
	}
	if err := w.KillProcesses(ctx); err != nil {
		return out, err
	}
	if err := w.holdUnlogged(); err != nil {
		return out, err
	}
	if err := fsx.WriteFile(filepath.Join(w.DataDir(), "recovery.signal"), nil, 0o600, w.UID, w.GID); err != nil {
		return out, err
	}
	control, err := w.Tools().ReadControl(ctx, w.DataDir())
	if err != nil {
		return out, err
	}
	r := Recovery{Workspace: w, durable: true, Hooks: hooks}
	overrides := map[string]string{"restore_command": restoreCommand, "recovery_target_timeline": "current"}
	return r.ContinueDurable(ctx, selection.Candidate{History: selection.History{Timeline: control.Timeline}}, overrides)
}

// maxReplayRetries is how often the replay resumes after a repository outage of over a minute. Copying the database again may take hours.
const maxReplayRetries = 10

// FreshHostRecovery returns a recovery on a host without a database. A clone is a copy of a cluster that still runs.
func (w Workspace) FreshHostRecovery(layout Layout, isClone bool, report func(format string, args ...any)) *Recovery {
	w.External.Rewound = true // even the latest state lacks the WAL that was not archived
	w.External.Staging = isClone
	return &Recovery{
		Workspace: w, layout: layout, durable: true, Background: isClone, retries: maxReplayRetries, Hooks: reportingHooks(report),
	}
}
