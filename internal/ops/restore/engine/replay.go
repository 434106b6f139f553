package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"pgha/internal/base/wal"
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
		prepared, _ := strconv.Atoi(set["max_prepared_transactions"])                                    // pg_controldata prints a number
		exceedsPreparedLimit := strings.Contains(err.Error(), "maximum number of prepared transactions") // PostgreSQL's message
		switch {
		case errors.As(err, &failed) && retries > 0:
			retries--
			r.Hooks.retrying(failed.reason)
		case exceedsPreparedLimit && prepared < maxPreparedXacts:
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
	if lsn <= c.StopLSN { // stop at the backup's end: a target position would need a record after it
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
