package ops

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

const (
	// defaultStallLimit ends an operation whose step has no shorter limit of its own.
	defaultStallLimit = time.Hour
	// QuickStallLimit is the limit of [Quick].
	QuickStallLimit   = 2 * time.Minute
	patientStallLimit = 24 * time.Hour
)

// Quick returns spec with the stall limit of an operation that takes seconds, unless it waits for a checkpoint or a recovery.
func Quick(spec Spec) Spec {
	spec.stallLimit = QuickStallLimit
	return spec
}

// Patient returns spec with the stall limit of an operation in which one SQL statement can run for hours and show no progress.
func Patient(spec Spec) Spec {
	spec.stallLimit = patientStallLimit
	return spec
}

// limit ends an operation at the operator's timeout or, without one, when it stalls. The work of PostgreSQL on any node counts as
// progress; an operation reports its other progress through package stall.
func (r *Runner) limit(ctx context.Context, spec Spec, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout > 0 {
		return context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%w within %s", errTimeout, timeout))
	}
	return r.n.WhileWorking(ctx, cmp.Or(spec.stallLimit, defaultStallLimit))
}

// recordDeadline stores the operator's timeout, which is the only deadline of a request's context.
func (r *Runner) recordDeadline(ctx context.Context, run *Run) {
	if deadline, ok := ctx.Deadline(); ok {
		run.change(func(rec *record) { rec.Deadline = r.n.Now().Add(time.Until(deadline)).UTC() })
	}
}

// cancelAtDeadline applies the timeout of an earlier attempt, at once if it has passed.
func (r *Runner) cancelAtDeadline(run *Run, deadline time.Time) (stop func() bool) {
	cancel := func() { run.cancel(fmt.Errorf("%w within its timeout", errTimeout)) }
	left := deadline.Sub(r.n.Now())
	if left <= 0 {
		cancel()
	}
	return time.AfterFunc(left, cancel).Stop
}
