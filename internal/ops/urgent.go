package ops

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
)

// Yielding runs a long step that only copies, reads or waits. Meanwhile an [Urgent] operation may take the cluster lock, which ends ctx.
func Yielding(ctx context.Context, steps Steps, step func() error) error {
	run, isRun := steps.(*Run)
	if !isRun {
		return step()
	}
	run.addYielding(1)
	err := step()
	run.addYielding(-1)
	if cause := context.Cause(ctx); errors.Is(cause, errYielded) {
		return cause // the lock is gone, even if the step has succeeded
	}
	return err
}

func (r *Run) addYielding(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.yielding += n
}

// yield stops a run that is in a step of [Yielding]. It releases the lock at once, because deleting a copy can take minutes.
func (r *Run) yield(to string) error {
	r.mu.Lock()
	unlock := r.unlock
	mayYield := r.yielding > 0 && unlock != nil
	if mayYield {
		r.cancel(fmt.Errorf("%w to %s", errYielded, to))
	}
	r.mu.Unlock()
	if !mayYield {
		return cluster.Errorf(cluster.CodeConflict, "the operation cannot give way in this step")
	}
	unlock()
	return nil
}

// lock acquires the cluster lock. An urgent operation takes it from a holder that yields.
func (e *execution) lock(ctx context.Context) (unlock func(), err error) {
	r := e.runner
	unlock, err = lockAfterInterruption(ctx, r.n, e.run.cancel, e.run)
	if e.spec.Needs&Urgent == 0 || !errors.Is(err, cluster.ErrConflict) {
		return unlock, err
	}
	if e.spec.Plan != nil { // a request that is going to be refused must not cost hours of copying
		if _, refusal := e.spec.Plan(ctx, r.n, e.request); refusal != nil {
			return nil, refusal
		}
	}
	e.run.Report("another operation holds the cluster lock: asking it to give way")
	poll.Holds(ctx, 500*time.Millisecond, lockExpiryWait, func() bool {
		isKept := false
		if holder, readErr := readLock(ctx, r.n); readErr == nil && holder != nil && holder.ID != "" {
			request := stopRequest{ID: holder.ID, Actor: e.run.actor, YieldTo: e.run.kind}
			isKept = errors.Is(r.stopOn(ctx, holder.Node, request), cluster.ErrConflict)
		}
		unlock, err = acquireLock(ctx, r.n, e.run.cancel, e.run)
		return isKept || !errors.Is(err, cluster.ErrConflict)
	})
	return unlock, err
}

// CheckUrgent is like [CheckUnlocked] for an [Urgent] operation: it accepts a holder that would give way now.
func (r *Runner) CheckUrgent(ctx context.Context) error {
	holder, err := readLock(ctx, r.n)
	if err != nil || holder == nil {
		return err
	}
	if view, err := r.readOn(ctx, holder.Node, readRequest{ID: holder.ID}); err == nil && view.Yields {
		return nil
	}
	return holder.refusal()
}
