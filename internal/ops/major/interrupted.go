package major

import (
	"context"
	"errors"
	"strconv"

	"pgha/api"
	"pgha/internal/ops"
)

func upgradeCommand(req api.MajorRequest) ops.CommandLine {
	command := ops.CommandLine("pgha upgrade postgres")
	if req.To != 0 {
		command = command.Option("to", strconv.Itoa(req.To))
	}
	return command.Flag("check", req.Check).Flag("back", req.Back).Flag("discard", req.Discard).Flag("finish", req.Finish)
}

// unfinished returns the work that an interrupted upgrade or rollback has left. soFar is set once the nodes go on by themselves.
func (u *Upgrader) unfinished(soFar *api.MajorResult) *ops.Unfinished {
	switch state := u.state.Cached(); {
	case state == nil:
		return nil
	case state.canAbort(), state.Phase == phasePrepareRollback:
		return &ops.Unfinished{RollsBack: true, Run: u.undoInterrupted}
	case state.Phase == phaseRollbackHalt:
		return &ops.Unfinished{Delay: ops.OperatorDelay, Run: u.resumeRollback}
	case soFar == nil:
		return nil
	}
	return &ops.Unfinished{Watches: true, Delay: ops.CommandDelay, Run: func(ctx context.Context, run *ops.Run) (any, error) {
		u.delayRestart(run)
		return soFar, u.waitForCompletion(ctx, run, soFar)
	}}
}

// undoInterrupted returns to the version that served before the operation began. It does not wait for a primary, because the lost
// node may have to be removed first, which needs the cluster lock.
func (u *Upgrader) undoInterrupted(ctx context.Context, run *ops.Run) (any, error) {
	state, _, err := u.state.FetchWithRetry(ctx)
	if err != nil {
		return nil, err
	}
	switch {
	case state.Phase == phasePrepareRollback:
		run.IfAborted("PostgreSQL %d stays in use: repeat pgha upgrade postgres --back", state.To)
		_, err = u.transition(ctx, phasePrepareRollback, func(state *upgradeState) { state.Phase = phaseCopy })
	case state.canAbort():
		run.IfAborted("PostgreSQL %d resumes with its data unchanged: repeat pgha upgrade postgres --to %d", state.From, state.To)
		err = u.abort(ctx, "the command was interrupted")
	default:
		return nil, ops.ErrNotReady
	}
	return nil, errors.Join(errors.New("the operation was interrupted, and is rolled back"), err)
}

func (u *Upgrader) resumeRollback(ctx context.Context, run *ops.Run) (any, error) {
	u.delayRestart(run)
	state, _, err := u.state.FetchWithRetry(ctx)
	if err != nil || state.Phase != phaseRollbackHalt {
		return nil, errors.Join(ops.ErrNotReady, err)
	}
	out := &api.MajorResult{From: state.From, To: state.To}
	return out, u.switchToOldVersion(ctx, run, state, out)
}

// delayRestart keeps this daemon from switching versions until the operation has replied.
func (u *Upgrader) delayRestart(run *ops.Run) {
	u.pendingReplies.Add(1)
	run.AfterReply(func() {
		u.pendingReplies.Add(-1)
		u.n.Wake()
	})
}
