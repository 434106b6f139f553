package engine

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"pgha/internal/base/fsx"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/patroni"
)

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
	out, unreadable, err := s.verify(ctx, selection.Plan{To: target.Latest()}, c)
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
