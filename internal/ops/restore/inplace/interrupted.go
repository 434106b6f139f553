package inplace

import (
	"context"
	"errors"
	"slices"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// decideInterrupted chooses what the daemon does by itself with the interrupted restore that has the given ID.
// It returns "" while the cluster is not ready for any step.
func decideInterrupted(req request, id string) step {
	switch {
	case req.Current == nil || req.Current.ID != id:
		return stepDone
	case req.paused || req.nodeRemoved || slices.ContainsFunc(req.unreachable, req.Current.needs):
		return ""
	case req.Current.Phase == phaseStopReplicas:
		// The outage has not begun, so the primary may have served for days since the operator agreed to lose commits.
		return stepAbort
	}
	return stepResume
}

// unfinished tells the runner of an interrupted restore, or returns nil. If the restoring node was removed, only the operator's
// undo can end the restore. While failover is paused, it is reported but not resumed.
func (c *coordinator) unfinished(*node.None) *ops.Unfinished {
	state, w := c.state.Cached(), c.n.World()
	if state == nil || state.Current == nil || !node.HasMember(w.Members, state.Current.Node) {
		return nil
	}
	work := &ops.Unfinished{Delay: ops.OperatorDelay}
	if !w.View.Paused {
		work.Run = func(ctx context.Context, run *ops.Run) (any, error) { return c.resume(ctx, run, *state.Current) }
	}
	return work
}

// resume takes the step of decideInterrupted.
func (c *coordinator) resume(ctx context.Context, run *ops.Run, op operation) (none api.Restored, err error) {
	op.declare(c.n, run)
	var req request
	if _, err := c.observe(ctx, &req); err != nil {
		return none, errors.Join(ops.ErrNotReady, err)
	}
	switch decideInterrupted(req, op.ID) {
	case stepDone:
		return none, errors.New("the restore was ended by another command: see pgha events")
	case stepAbort:
		reason := "the restore was interrupted before its outage, and is rolled back: to start it again: " + req.Current.resumeCommand()
		const nodeRemoved = false // decideInterrupted takes no step after a removal
		return none, errors.Join(errors.New(reason), c.abort(ctx, run, nodeRemoved))
	case stepResume:
		c.n.Event(api.EventRecovery, "", api.ActorPgha, "%s was interrupted, and is resumed", *req.Current)
		return c.runPhases(ctx, run)
	}
	return none, ops.ErrNotReady
}
