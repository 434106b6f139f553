package engine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pace"
	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/locate"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/pg/patroni"
)

// copyAndReplay copies one backup and replays the WAL to the target. After an error no server runs.
func (r *Recovery) copyAndReplay(ctx context.Context, plan selection.Plan, c selection.Candidate) (s *Server, err error) {
	if err := r.CopyBackup(ctx, plan.Repository, c); err != nil {
		return nil, err
	}
	switch to := plan.To; {
	case to.Position.IsSet():
		s, err = r.replayToPosition(ctx, c, to.Position.LSN)
	case !to.At.IsZero():
		s, err = r.replayToTime(ctx, plan, c)
	default: // a restore point, or the end of the timeline
		return r.Replay(ctx, c.Timeline, targetSettings(to))
	}
	if err != nil {
		return nil, err
	}
	return r.avoidHalfDropped(ctx, s, plan, c)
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
	if isPgBackRestError(err) {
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

// avoidHalfDropped returns s, unless its replay has ended inside a DROP DATABASE or DROP TABLESPACE, which delete files before they
// commit. In that case it restores the backup again, and stops just after the last commit before that statement.
func (r *Recovery) avoidHalfDropped(ctx context.Context, s *Server, plan selection.Plan, c selection.Candidate) (*Server, error) {
	dropped, err := s.halfDropped(ctx)
	if err != nil {
		s.Kill()
		return nil, damagedBackupError{err}
	}
	if len(dropped) == 0 {
		return s, nil
	}
	_, replayEnd, err := s.newTimeline(ctx)
	s.Kill()
	if err != nil {
		return nil, damagedBackupError{err}
	}
	if err := r.CopyBackup(ctx, plan.Repository, c); err != nil {
		return nil, err
	}
	beforeDrop, err := plan.OpenWAL(c, r.DataDir()).LastEndBefore(ctx, replayEnd)
	if err != nil {
		return nil, err
	}
	return r.replayToPosition(ctx, c, beforeDrop)
}

// replayToTime replays a fresh copy up to the plan's time. It first looks for that time in the WAL, because PostgreSQL would stop at
// the wrong commit if the primary's clock was stepped.
func (r *Recovery) replayToTime(ctx context.Context, plan selection.Plan, c selection.Candidate) (*Server, error) {
	found, err := plan.FindStop(ctx, c, r.DataDir())
	if err != nil {
		return nil, err
	}
	r.stopWarning = describeStop(found)
	if found.Floor {
		return r.replayBeyondSearch(ctx, plan, c, found)
	}
	return r.replayToPosition(ctx, c, found.Stops[0].Position)
}

// replayBeyondSearch handles a time after which the search has found no commit, so that its stop is only a lower bound. PostgreSQL may
// get more WAL than the search did. It is therefore given the time itself, and the place where it stops is checked.
func (r *Recovery) replayBeyondSearch(ctx context.Context, plan selection.Plan, c selection.Candidate, found locate.Result,
) (*Server, error) {
	s, err := r.Replay(ctx, c.Timeline, targetSettings(plan.To))
	if unreached, ok := errors.AsType[TargetNotReachedError](err); ok && c.Abandoned { // the timeline's end is the state at that time
		if s, err = r.Replay(ctx, c.Timeline, nil); err == nil {
			s.lastCommit = unreached.lastCommit
		}
	}
	if err != nil {
		return nil, err
	}
	_, end, err := s.newTimeline(ctx)
	if err != nil {
		s.Kill()
		return nil, err
	}
	lowerBound := found.Stops[0]
	// If the next commit is dated long after the target, only the unreadable WAL could show that the clock was right.
	isUnproven := found.Unreadable != nil && logTime(stoppedBeforeRE, s.readLogTail()).Sub(plan.To.At) > locate.MaxPause
	if end >= lowerBound.Position && !isUnproven {
		return s, nil
	}
	s.Kill() // it has stopped, or may have stopped, at a commit that a fast clock dated after the target
	if found.Unreadable != nil {
		return nil, cluster.Errorf(cluster.CodeUnavailable, "%s. Repeat the command when the file is available", r.stopWarning)
	}
	if !c.Abandoned {
		return nil, TargetNotReachedError{lastCommit: lowerBound.Last}
	}
	if err := r.CopyBackup(ctx, plan.Repository, c); err != nil {
		return nil, err
	}
	return r.replayToPosition(ctx, c, lowerBound.Position)
}

var stoppedBeforeRE = regexp.MustCompile(`recovery stopping before (?:commit|abort) of transaction \d+, time (\S+ \S+)`)

// describeStop returns the warnings about a stop.
func describeStop(found locate.Result) (warning string) {
	if found.Stepped {
		warning = "the primary's clock was wrong for a while, so the restore went by the position of that time, " +
			wal.FormatLSN(found.Stops[0].Position)
	}
	if found.Ahead > 0 {
		warning = message.JoinWarnings(warning, fmt.Sprintf("the primary's clock was about %s ahead of the repository's at that time: "+
			"if the primary's was wrong, this state is that much older than you asked for", found.Ahead.Round(time.Minute)))
	}
	if found.Unreadable != nil {
		warning = message.JoinWarnings(warning, "the check for a stepped clock is incomplete: "+found.Unreadable.Error())
	}
	return warning
}
