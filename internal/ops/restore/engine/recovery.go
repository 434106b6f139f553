package engine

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
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// Recovery is the one path from a backup to a verified database: copy, replay, verify, and on failure the next candidate.
// The kinds of restore differ only in these fields.
type Recovery struct {
	Workspace
	// layout is nil if the data is there already, and no backup is copied.
	layout Layout
	// durable means that the result will serve clients. Other results are deleted after use.
	durable  bool
	readOnly bool
	// Background leaves CPU and disk to a PostgreSQL that serves on this host.
	Background bool
	// besideLive means that another data directory on this host owns the tablespaces.
	besideLive bool
	// strict refuses a result with an unreadable database. Without it, the readable ones are better than none.
	strict bool
	// retries is how often the replay continues after the repository failed.
	retries int
	Hooks   Hooks

	// stopWarning describes how the last attempt found its target time.
	stopWarning string
	// restoredDatabases describes the databases of the last attempt before its replay.
	restoredDatabases map[string]time.Time
}

// Layout prepares the directories for a backup, and adds them to pgBackRest's options.
type Layout func(context.Context, selection.Candidate, *pgbackrest.RestoreOptions) error

// recovered is a verified result, with its running server.
type recovered struct {
	*Server
	Result
	From selection.Candidate
	// Skipped describes the damaged backups that were tried first.
	Skipped string
}

// RecoverTo restores the plan's target and returns the running server. After an error no server runs.
func (r *Recovery) RecoverTo(ctx context.Context, plan selection.Plan) (out recovered, err error) {
	var previous string
	var unusable pgbackrest.Evidence // counts only if another backup shows that neither this host nor the WAL is at fault
	skipped, err := r.TryCandidates(ctx, plan, func(c selection.Candidate, last bool) error {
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
				unreadable, result.Warning = message.JoinWarnings(miscopied, unreadable), message.JoinWarnings(miscopied, result.Warning)
			}
		}
		// A problem that two backups share lies in the database or on this host.
		switch final := last || unreadable == previous; {
		case err != nil:
		case unreadable == "":
			plan.Record(ctx, unusable...)
		case !final:
			unusable = append(unusable, suspicion)
			previous, err = unreadable, damagedBackupError{errors.New(unreadable)}
		case r.strict:
			err = errUnreadable(unreadable)
		}
		if err != nil {
			s.Kill()
			return err
		}
		out = recovered{Server: s, Result: result, From: c}
		return nil
	})
	out.Skipped, out.Warning = skipped, message.JoinWarnings(skipped, r.stopWarning, out.Warning)
	return out, err
}

// attempt copies one backup and replays the WAL to the target.
func (r *Recovery) attempt(ctx context.Context, plan selection.Plan, c selection.Candidate) (s *Server, err error) {
	if err := r.CopyBackup(ctx, plan.Repository, c); err != nil {
		return nil, err
	}
	switch {
	case plan.To.Position.IsSet():
		s, err = r.replayToPosition(ctx, c, plan.To.Position.LSN)
	case plan.To.At.IsZero():
		return r.Replay(ctx, c.Timeline, targetSettings(plan.To))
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
	s.Kill()
	if err != nil {
		return nil, damagedBackupError{err}
	}
	// PostgreSQL has replayed everything up to the next commit, and DROP DATABASE deletes files before it commits.
	if err := r.CopyBackup(ctx, plan.Repository, c); err != nil {
		return nil, err
	}
	end, err = plan.OpenWAL(c, r.DataDir()).LastEndBefore(ctx, end)
	if err != nil {
		return nil, err
	}
	return r.replayToPosition(ctx, c, end)
}

// CopyBackup has pgBackRest restore the files of a backup.
func (r *Recovery) CopyBackup(ctx context.Context, e selection.Repository, c selection.Candidate) error {
	opts := c.RestoreOptions()
	opts.Dir, opts.KeepArchiveMode, opts.LowPriority = r.DataDir(), r.durable, r.Background
	if pace.ShareOf(ctx) != pace.Unlimited { // a paced replay might never catch up with a busy primary
		opts.LastWAL = c.LastArchived()
	}
	err := r.layout(ctx, c, &opts)
	if err == nil && r.Hooks.Copying != nil {
		err = r.Hooks.Copying(ctx, r.Workspace, c)
	}
	if err == nil && r.durable {
		err = patroni.MarkUnfinished(r.DataDir(), patroni.OperationRestore)
	}
	if err == nil {
		err = e.Restore(ctx, opts, r.Hooks.Copied)
	}
	if errors.As(err, new(*pgbackrest.Error)) {
		return damagedBackupError{err}
	}
	if err != nil {
		return err
	}
	// Patroni would take the cluster settings of the backup's time from this file.
	if err := fsx.Remove(filepath.Join(r.DataDir(), "patroni.dynamic.json")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the backup's Patroni settings: %w", err)
	}
	r.restoredDatabases = listDatabaseDirs(r.DataDir())
	if r.besideLive {
		return r.lockTablespaces()
	}
	return nil
}

// RestoreDurable restores the plan's target into a stopped data directory that Patroni can start.
func (r *Recovery) RestoreDurable(ctx context.Context, plan selection.Plan) (Result, error) {
	r.HighestTimeline = max(r.HighestTimeline, plan.HighestTimeline)
	got, err := r.RecoverTo(ctx, plan)
	if err != nil {
		return Result{}, err
	}
	return r.finish(ctx, got.Server, got.Result)
}

// ContinueDurable is [Recovery.RestoreDurable] for data that is there already: it replays to the end of the candidate's timeline.
func (r *Recovery) ContinueDurable(ctx context.Context, c selection.Candidate, overrides map[string]string) (Result, error) {
	s, err := r.Replay(ctx, c.Timeline, overrides)
	if err != nil {
		return Result{}, err
	}
	defer s.Kill()
	out, unreadable, err := s.verify(ctx, selection.Plan{}, c)
	if err == nil && unreadable != "" && r.strict {
		err = errUnreadable(unreadable)
	}
	if err != nil {
		return out, err
	}
	return r.finish(ctx, s, out)
}

// finish shuts the server down cleanly and removes the recovery's traces from the data directory.
func (r *Recovery) finish(ctx context.Context, s *Server, out Result) (Result, error) {
	defer s.Kill()
	notes, err := s.reconcileExternal(ctx)
	if err != nil {
		return out, err
	}
	out.Notes = strings.Join(notes, "\n")
	if err := s.ShutDown(ctx); err != nil {
		return out, err
	}
	path := filepath.Join(r.DataDir(), patroni.AutoConf)
	conf, err := fsx.ReadFile(path)
	if err != nil {
		return out, fmt.Errorf("read the settings of the restored database: %w", err)
	}
	err = fsx.WriteFile(path, []byte(withoutRecoverySettings(string(conf))), 0o600, r.UID, r.GID)
	if r.layout != nil { // the data is from a backup
		err = errors.Join(err, r.UnlockTablespaces())
	}
	if err := errors.Join(err, r.releaseTimelines(), r.disableStagingJobs(ctx), fsx.RemoveAll(r.RunDir)); err != nil {
		return out, err
	}
	return out, patroni.MarkFinished(r.DataDir())
}
