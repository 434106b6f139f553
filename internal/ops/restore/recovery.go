package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pace"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// recovery is the one path from a backup to a verified database: copy, replay, verify, and on failure the next candidate.
// The kinds of restore differ only in these fields.
type recovery struct {
	Workspace
	// layout is nil if the data is there already, and no backup is copied.
	layout Layout
	// durable means that the result will serve clients. Other results are deleted after use.
	durable  bool
	readOnly bool
	// background leaves CPU and disk to a PostgreSQL that serves on this host.
	background bool
	// besideLive means that another data directory on this host owns the tablespaces.
	besideLive bool
	// strict refuses a result with an unreadable database. Without it, the readable ones are better than none.
	strict bool
	// retries is how often the replay continues after the repository failed.
	retries int
	hooks   progressHooks

	// stopWarning describes how the last attempt found its target time.
	stopWarning string
	// restoredDatabases describes the databases of the last attempt before its replay.
	restoredDatabases map[string]time.Time
}

// Layout prepares the directories for a backup, and adds them to pgBackRest's options.
type Layout func(context.Context, candidate, *pgbackrest.RestoreOptions) error

// recovered is a verified result, with its running server.
type recovered struct {
	*scratchServer
	Result
	from candidate
	// skipped describes the damaged backups that were tried first.
	skipped string
}

// recoverTo restores the plan's target and returns the running server. After an error no server runs.
func (r *recovery) recoverTo(ctx context.Context, plan recoveryPlan) (out recovered, err error) {
	var previous string
	var unusable pgbackrest.Evidence // counts only if another backup shows that neither this host nor the WAL is at fault
	skipped, err := r.tryCandidates(ctx, plan, func(c candidate, last bool) error {
		s, err := r.attempt(ctx, plan, c)
		if errors.As(err, new(damagedBackupError)) && !errors.As(err, new(*pgbackrest.Error)) {
			unusable = append(unusable, pgbackrest.SuspectFiles(c.Backup))
		}
		if err != nil {
			return err
		}
		result, unreadable, err := s.verify(ctx, plan, c)
		suspicion := pgbackrest.SuspectFiles(c.Backup)
		if err == nil {
			var miscopied string
			miscopied, err = r.findMiscopied(ctx, s, plan, c)
			if miscopied != "" {
				suspicion = pgbackrest.SuspectBackup(pgbackrest.CopiedDatabase, c.Backup)
				unreadable, result.Warning = joinWarnings(miscopied, unreadable), joinWarnings(miscopied, result.Warning)
			}
		}
		// A problem that two backups share lies in the database or on this host.
		switch final := last || unreadable == previous; {
		case err != nil:
		case unreadable == "":
			plan.record(ctx, unusable...)
		case !final:
			unusable = append(unusable, suspicion)
			previous, err = unreadable, damagedBackupError{errors.New(unreadable)}
		case r.strict:
			err = errUnreadable(unreadable)
		}
		if err != nil {
			s.kill()
			return err
		}
		out = recovered{scratchServer: s, Result: result, from: c}
		return nil
	})
	out.skipped, out.Warning = skipped, joinWarnings(skipped, r.stopWarning, out.Warning)
	return out, err
}

// attempt copies one backup and replays the WAL to the target.
func (r *recovery) attempt(ctx context.Context, plan recoveryPlan, c candidate) (s *scratchServer, err error) {
	if err := r.copyBackup(ctx, plan.repository, c); err != nil {
		return nil, err
	}
	switch {
	case plan.to.Position.isSet():
		s, err = r.replayToPosition(ctx, c, plan.to.Position.LSN)
	case plan.to.At.IsZero():
		return r.replay(ctx, c.timeline, targetSettings(plan.to))
	default:
		s, err = r.replayToTime(ctx, plan, c)
	}
	if err != nil {
		return nil, err
	}
	dropped, err := s.halfDropped(ctx)
	if err == nil && len(dropped) == 0 {
		return s, nil
	}
	var end uint64
	if err == nil {
		_, end, err = s.newTimeline(ctx)
	}
	s.kill()
	if err != nil {
		return nil, damagedBackupError{err}
	}
	// PostgreSQL has replayed everything up to the next commit, and DROP DATABASE deletes files before it commits.
	if err := r.copyBackup(ctx, plan.repository, c); err != nil {
		return nil, err
	}
	end, err = plan.openWAL(c, r.dataDir()).lastEndBefore(ctx, end)
	if err != nil {
		return nil, err
	}
	return r.replayToPosition(ctx, c, end)
}

// copyBackup has pgBackRest restore the files of a backup.
func (r *recovery) copyBackup(ctx context.Context, e Repository, c candidate) error {
	opts := c.restoreOptions()
	opts.Dir, opts.KeepArchiveMode, opts.LowPriority = r.dataDir(), r.durable, r.background
	if pace.ShareOf(ctx) != pace.Unlimited { // a paced replay might never catch up with a busy primary
		opts.LastWAL = c.lastArchived()
	}
	err := r.layout(ctx, c, &opts)
	if err == nil && r.hooks.copying != nil {
		err = r.hooks.copying(ctx, r.Workspace, c)
	}
	if err == nil && r.durable {
		err = patroni.MarkUnfinished(r.dataDir(), patroni.OperationRestore)
	}
	if err == nil {
		err = e.Restore(ctx, opts, r.hooks.copied)
	}
	if errors.As(err, new(*pgbackrest.Error)) {
		return damagedBackupError{err}
	}
	if err != nil {
		return err
	}
	// Patroni would take the cluster settings of the backup's time from this file.
	if err := fsx.Remove(filepath.Join(r.dataDir(), "patroni.dynamic.json")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the backup's Patroni settings: %w", err)
	}
	r.restoredDatabases = listDatabaseDirs(r.dataDir())
	if r.besideLive {
		return r.lockTablespaces()
	}
	return nil
}

// restoreDurable restores the plan's target into a stopped data directory that Patroni can start.
func (r *recovery) restoreDurable(ctx context.Context, plan recoveryPlan) (Result, error) {
	r.highestTimeline = max(r.highestTimeline, plan.highestTimeline)
	got, err := r.recoverTo(ctx, plan)
	if err != nil {
		return Result{}, err
	}
	return r.finish(ctx, got.scratchServer, got.Result)
}

// continueDurable is [recovery.restoreDurable] for data that is there already: it replays to the end of the candidate's timeline.
func (r *recovery) continueDurable(ctx context.Context, c candidate, overrides map[string]string) (Result, error) {
	s, err := r.replay(ctx, c.timeline, overrides)
	if err != nil {
		return Result{}, err
	}
	defer s.kill()
	out, unreadable, err := s.verify(ctx, recoveryPlan{}, c)
	if err == nil && unreadable != "" && r.strict {
		err = errUnreadable(unreadable)
	}
	if err != nil {
		return out, err
	}
	return r.finish(ctx, s, out)
}

// finish shuts the server down cleanly and removes the recovery's traces from the data directory.
func (r *recovery) finish(ctx context.Context, s *scratchServer, out Result) (Result, error) {
	defer s.kill()
	notes, err := s.reconcileExternal(ctx)
	if err != nil {
		return out, err
	}
	out.Notes = strings.Join(notes, "\n")
	if err := s.shutDown(ctx); err != nil {
		return out, err
	}
	path := filepath.Join(r.dataDir(), patroni.AutoConf)
	conf, err := fsx.ReadFile(path)
	if err != nil {
		return out, fmt.Errorf("read the settings of the restored database: %w", err)
	}
	err = fsx.WriteFile(path, []byte(withoutRecoverySettings(string(conf))), 0o600, r.UID, r.GID)
	if r.layout != nil { // the data is from a backup
		err = errors.Join(err, r.unlockTablespaces())
	}
	if err := errors.Join(err, r.releaseTimelines(), r.disableStagingJobs(ctx), fsx.RemoveAll(r.RunDir)); err != nil {
		return out, err
	}
	return out, patroni.MarkFinished(r.dataDir())
}
