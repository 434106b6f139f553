package restore

import (
	"context"
	"errors"
	"path/filepath"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgsession"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/maintain"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// restoreScratch restores the plan's target into a server that is thrown away after use. A failure leaves nothing behind.
func (w Workspace) restoreScratch(ctx context.Context, plan recoveryPlan, readOnly bool, hooks progressHooks) (recovered, error) {
	r := recovery{Workspace: w, readOnly: readOnly, background: true, besideLive: true, hooks: hooks}
	r.layout = func(ctx context.Context, _ candidate, opts *pgbackrest.RestoreOptions) error {
		opts.TablespaceDir = w.tablespacesDir()
		return w.recreate(ctx, w.Dir, w.dataDir(), w.tablespacesDir())
	}
	out, err := r.recoverTo(ctx, plan)
	if err != nil {
		return out, errors.Join(err, w.Clear(context.WithoutCancel(ctx)))
	}
	// pg_dump fails on a broken unlogged sequence. If the repair fails, the other restored data is still useful.
	_, _ = maintain.NewSequenceRepair(pgsession.Local{SocketDir: w.SocketDir(), Port: scratchPort, User: "postgres"}).Run(ctx)
	return out, nil
}

// replacementRecovery returns a recovery whose result will replace the data directory live. Tablespaces and WAL stay on their disks.
func (w Workspace) replacementRecovery(live string, plan recoveryPlan, hooks progressHooks) *recovery {
	r := &recovery{Workspace: w, durable: true, besideLive: true, strict: true, hooks: hooks}
	r.layout = func(ctx context.Context, c candidate, opts *pgbackrest.RestoreOptions) error {
		dirs, err := backupLinkedDirs(ctx, c, plan.repository, live)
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
		backupDirs, err := backupLinkedDirs(ctx, c, plan.repository, w.dataDir())
		for _, dir := range backupDirs {
			dir.remap(opts, dir.path)
		}
		opts.Delta = true
		return err
	}
	return &recovery{Workspace: w, layout: layout, durable: true, hooks: hooks}
}

// allowDelta lets pgBackRest overwrite remains. It refuses a directory with files unless it recognizes a database or its own copy.
func (w Workspace) allowDelta() error {
	if !isMissing(filepath.Join(w.dataDir(), "PG_VERSION")) {
		return nil
	}
	return fsx.WriteFile(filepath.Join(w.dataDir(), "backup.manifest"), nil, 0o600, w.UID, w.GID)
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

// maxReplayRetries is how often the replay resumes after a repository outage of over a minute. Copying the database again may take hours.
const maxReplayRetries = 10

// freshHostRecovery returns a recovery on a host without a database. A clone is a copy of a cluster that still runs.
func (w Workspace) freshHostRecovery(layout Layout, isClone bool, report func(format string, args ...any)) *recovery {
	w.external.Rewound = true // even the latest state lacks the WAL that was not archived
	w.external.Staging = isClone
	return &recovery{Workspace: w, layout: layout, durable: true, background: isClone, retries: maxReplayRetries, hooks: reportingHooks(report)}
}
