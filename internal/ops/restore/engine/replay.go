package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"time"

	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/locate"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
)

// maxPreparedXacts bounds the max_prepared_transactions that a recovery tries.
const maxPreparedXacts = 1 << 16

// Replay starts a server with additional settings, and waits until it has ended its recovery on a timeline.
// After an error no server runs, and another replay continues from the last restartpoint.
func (r *Recovery) Replay(ctx context.Context, timeline uint32, overrides map[string]string) (*Server, error) {
	set, err := r.serverSettings(ctx, r.durable, r.readOnly)
	if err != nil {
		return nil, err
	}
	maps.Copy(set, overrides)
	if err := r.reserveTimelines(timeline); err != nil {
		return nil, err
	}
	for retries := r.retries; ; {
		s, err := r.replayOnce(ctx, set)
		if err == nil {
			return s, nil
		}
		var failed walFetchError
		prepared, _ := strconv.Atoi(set["max_prepared_transactions"]) // pg_controldata prints a number
		switch {
		case errors.As(err, &failed) && retries > 0:
			retries--
			r.Hooks.retrying(failed.reason)
		case strings.Contains(err.Error(), "maximum number of prepared transactions") && prepared < maxPreparedXacts:
			// The limit was raised after the backup and lowered again since.
			set["max_prepared_transactions"] = strconv.Itoa(max(16, 4*prepared))
		default:
			return nil, err
		}
		if obstacle := r.checkRestart(ctx); obstacle != nil {
			return nil, fmt.Errorf("%w, after this failure: %v", obstacle, err) //nolint:errorlint // no other backup need be tried
		}
	}
}

// replayOnce starts a server and waits until it has ended its recovery. After an error no server runs.
func (r *Recovery) replayOnce(ctx context.Context, set map[string]string) (*Server, error) {
	if err := r.protectPreparedTransactions(ctx); err != nil {
		return nil, err
	}
	s, err := r.Start(ctx, r.Background, settingArgs(set))
	if err != nil {
		return nil, err
	}
	err = s.whileWorking(ctx, func(ctx context.Context) error { return s.WaitReady(ctx, r.Hooks.Replayed) })
	if err != nil {
		s.Kill()
		return nil, err
	}
	s.lastCommit = lastCommitFromLog(s.readLogTail())
	return s, nil
}

// stopBefore returns the settings that end a recovery before the first record at or after a position.
func stopBefore(lsn uint64) map[string]string {
	return map[string]string{"recovery_target_lsn": wal.FormatLSN(lsn), "recovery_target_inclusive": "off"}
}

// replayToPosition replays the records that begin before a position.
func (r *Recovery) replayToPosition(ctx context.Context, c selection.Candidate, lsn uint64) (*Server, error) {
	if lsn <= c.StopLSN { // no record need follow
		return r.Replay(ctx, c.Timeline, map[string]string{"recovery_target": "immediate"})
	}
	return r.Replay(ctx, c.Timeline, stopBefore(lsn))
}

// ReplayAndStop replays up to a position, and stops the server without a new timeline.
func (r *Recovery) ReplayAndStop(ctx context.Context, timeline uint32, lsn uint64) error {
	set := stopBefore(lsn)
	set["recovery_target_action"] = "shutdown"
	s, err := r.Replay(ctx, timeline, set)
	if err == nil {
		s.Kill()
		return errors.New("PostgreSQL ended its recovery instead of shutting down at the target")
	}
	if strings.Contains(r.readLogTail(), "shutdown at recovery target") {
		return nil
	}
	return err
}

var stoppedBeforeRE = regexp.MustCompile(`recovery stopping before (?:commit|abort) of transaction \d+, time (\S+ \S+)`)

// targetSettings returns PostgreSQL's settings for the target. They go on the server's command line, which needs no quoting: pgBackRest
// would write a restore point's name into a file unescaped.
func targetSettings(t target.Target) map[string]string {
	switch {
	case t.Point != "":
		return map[string]string{"recovery_target_name": t.Point}
	case t.At.IsZero():
		return nil
	}
	return map[string]string{"recovery_target_time": t.String()}
}

// replayToTime replays a fresh copy up to the plan's time.
func (r *Recovery) replayToTime(ctx context.Context, plan selection.Plan, c selection.Candidate) (*Server, error) {
	found, err := plan.FindStop(ctx, c, r.DataDir())
	if err != nil {
		return nil, err
	}
	r.stopWarning = describeStop(found)
	stop := found.Stops[0]
	if !found.Floor {
		return r.replayToPosition(ctx, c, stop.Position)
	}
	// PostgreSQL may get WAL that the search did not, and reaches the time when it sees a later commit.
	s, err := r.Replay(ctx, c.Timeline, targetSettings(plan.To))
	if unreached, ok := errors.AsType[TargetNotReachedError](err); ok && c.Abandoned {
		if s, err = r.Replay(ctx, c.Timeline, nil); err == nil {
			s.lastCommit = unreached.lastCommit
		}
	}
	if err != nil {
		return nil, err
	}
	_, end, err := s.newTimeline(ctx)
	unproven := found.Unreadable != nil && logTime(stoppedBeforeRE, s.readLogTail()).Sub(plan.To.At) > locate.MaxPause
	if err == nil && end >= stop.Position && !unproven {
		return s, nil
	}
	s.Kill() // it has stopped at the commit of a fast clock
	switch {
	case err != nil:
		return nil, err
	case found.Unreadable != nil:
		return nil, cluster.Errorf(cluster.CodeUnavailable, "%s. Repeat the command when the file is available", r.stopWarning)
	case !c.Abandoned:
		return nil, TargetNotReachedError{stop.Last}
	}
	if err := r.CopyBackup(ctx, plan.Repository, c); err != nil {
		return nil, err
	}
	return r.replayToPosition(ctx, c, stop.Position)
}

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
