package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/locate"
)

// maxPreparedXacts bounds the max_prepared_transactions that a recovery tries.
const maxPreparedXacts = 1 << 16

// replay starts a server with additional settings, and waits until it has ended its recovery on a timeline.
// After an error no server runs, and another replay continues from the last restartpoint.
func (r *recovery) replay(ctx context.Context, timeline uint32, overrides map[string]string) (*scratchServer, error) {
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
			r.hooks.retrying(failed.reason)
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
func (r *recovery) replayOnce(ctx context.Context, set map[string]string) (*scratchServer, error) {
	if err := r.protectPreparedTransactions(ctx); err != nil {
		return nil, err
	}
	s, err := r.start(ctx, r.background, settingArgs(set))
	if err != nil {
		return nil, err
	}
	err = s.whileWorking(ctx, func(ctx context.Context) error { return s.waitReady(ctx, r.hooks.replayed) })
	if err != nil {
		s.kill()
		return nil, err
	}
	s.lastCommit = lastCommitFromLog(s.readLogTail())
	return s, nil
}

// stopBefore returns the settings that end a recovery before the first record at or after a position.
func stopBefore(lsn uint64) map[string]string {
	return map[string]string{"recovery_target_lsn": formatLSN(lsn), "recovery_target_inclusive": "off"}
}

// replayToPosition replays the records that begin before a position.
func (r *recovery) replayToPosition(ctx context.Context, c candidate, lsn uint64) (*scratchServer, error) {
	if lsn <= c.StopLSN { // no record need follow
		return r.replay(ctx, c.timeline, map[string]string{"recovery_target": "immediate"})
	}
	return r.replay(ctx, c.timeline, stopBefore(lsn))
}

// replayAndStop replays up to a position, and stops the server without a new timeline.
func (r *recovery) replayAndStop(ctx context.Context, timeline uint32, lsn uint64) error {
	set := stopBefore(lsn)
	set["recovery_target_action"] = "shutdown"
	s, err := r.replay(ctx, timeline, set)
	if err == nil {
		s.kill()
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
func targetSettings(t Target) map[string]string {
	switch {
	case t.Point != "":
		return map[string]string{"recovery_target_name": t.Point}
	case t.At.IsZero():
		return nil
	}
	return map[string]string{"recovery_target_time": t.String()}
}

// replayToTime replays a fresh copy up to the plan's time.
func (r *recovery) replayToTime(ctx context.Context, plan recoveryPlan, c candidate) (*scratchServer, error) {
	found, err := plan.findStop(ctx, c, r.dataDir())
	if err != nil {
		return nil, err
	}
	r.stopWarning = describeStop(found)
	stop := found.Stops[0]
	if !found.Floor {
		return r.replayToPosition(ctx, c, stop.Position)
	}
	// PostgreSQL may get WAL that the search did not, and reaches the time when it sees a later commit.
	s, err := r.replay(ctx, c.timeline, targetSettings(plan.to))
	if unreached, ok := errors.AsType[targetNotReachedError](err); ok && c.abandoned {
		if s, err = r.replay(ctx, c.timeline, nil); err == nil {
			s.lastCommit = unreached.lastCommit
		}
	}
	if err != nil {
		return nil, err
	}
	_, end, err := s.newTimeline(ctx)
	unproven := found.Unreadable != nil && logTime(stoppedBeforeRE, s.readLogTail()).Sub(plan.to.At) > locate.MaxPause
	if err == nil && end >= stop.Position && !unproven {
		return s, nil
	}
	s.kill() // it has stopped at the commit of a fast clock
	switch {
	case err != nil:
		return nil, err
	case found.Unreadable != nil:
		return nil, cluster.Errorf(cluster.CodeUnavailable, "%s. Repeat the command when the file is available", r.stopWarning)
	case !c.abandoned:
		return nil, targetNotReachedError{stop.Last}
	}
	if err := r.copyBackup(ctx, plan.repository, c); err != nil {
		return nil, err
	}
	return r.replayToPosition(ctx, c, stop.Position)
}

// describeStop returns the warnings about a stop.
func describeStop(found locate.Result) (warning string) {
	if found.Stepped {
		warning = "the primary's clock was wrong for a while, so the restore went by the position of that time, " +
			formatLSN(found.Stops[0].Position)
	}
	if found.Ahead > 0 {
		warning = joinWarnings(warning, fmt.Sprintf("the primary's clock was about %s ahead of the repository's at that time: "+
			"if the primary's was wrong, this state is that much older than you asked for", found.Ahead.Round(time.Minute)))
	}
	if found.Unreadable != nil {
		warning = joinWarnings(warning, "the check for a stepped clock is incomplete: "+found.Unreadable.Error())
	}
	return warning
}
