package restore

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/ops"
)

// resumeDelay is the time that an operator has to resume or cancel an interrupted restore before the daemon acts.
const resumeDelay = time.Minute

// decideInterrupted chooses the unattended step for the restore with the given ID. It returns "" while the cluster is not ready for one.
func decideInterrupted(req request, id string) step {
	switch {
	case req.Current == nil || req.Current.ID != id:
		return stepDone
	case req.paused || req.nodeRemoved || len(req.unreachable) > 0:
		return ""
	case req.Current.Phase == phaseStopReplicas: // the primary may have served for days since the operator agreed to lose commits
		return stepAbort
	}
	return stepResume
}

// ResumeInterrupted completes an in-place restore that was in progress when this daemon started: its command has then failed, and
// the cluster would stay down. It tries once, because a restore that fails by itself needs the operator.
func (m *Manager) ResumeInterrupted(ctx context.Context) error {
	if !poll.Holds(ctx, 200*time.Millisecond, 0, func() bool { return m.state.Cached() != nil }) {
		return nil
	}
	op := m.state.Cached().Current
	for done := op == nil; !done && m.awaitUnlocked(ctx); {
		var err error
		done, err = m.resumeUnattended(ctx, op.ID)
		if done && err != nil && ctx.Err() == nil {
			m.n.Event(api.EventRecovery, m.n.Config.Name, api.ActorPgha, "%s could not be resumed: %v", *op, err)
		}
	}
	<-ctx.Done()
	return nil
}

// awaitUnlocked waits until no operation has run for resumeDelay. It returns false if ctx ends.
func (m *Manager) awaitUnlocked(ctx context.Context) bool {
	since := time.Now()
	return poll.Holds(ctx, time.Second, 0, func() bool {
		if ops.CheckUnlocked(ctx, m.n) != nil {
			since = time.Now()
		}
		return time.Since(since) >= resumeDelay
	})
}

// resumeUnattended takes the step of decideInterrupted. done is false if it has not tried one.
func (m *Manager) resumeUnattended(ctx context.Context, id string) (done bool, err error) {
	if decideInterrupted(request{restoreState: *m.state.Cached()}, id) == stepDone {
		return true, nil // the lock would disturb other commands
	}
	run := ops.NewRun(string(api.OpRestore), api.ActorPgha, m.n.Log, func(api.OperationLine) {})
	err = ops.WithLock(ctx, m.n, run, func(ctx context.Context) error {
		var req request
		if _, err := m.observe(ctx, m.n, &req); err != nil {
			return err
		}
		next := decideInterrupted(req, id)
		done = next != ""
		switch next {
		case stepAbort:
			return m.abort(ctx, m.n, run, false)
		case stepResume:
			m.n.Event(api.EventRecovery, "", api.ActorPgha, "%s was interrupted, and is resumed", *req.Current)
			_, err := m.runPhases(ctx, m.n, run)
			return err
		}
		return nil
	})
	return done, err
}
