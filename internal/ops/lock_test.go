package ops

import (
	"context"
	"errors"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/tests/kit/wait"
)

func TestLockOfInterruptedOperation(t *testing.T) {
	type rig = *adoptionRig
	newRig := adoptionRigs(t)
	lockAtStart := func(ctx context.Context, e *execution) error {
		unlock, err := e.lock(ctx)
		if err == nil {
			unlock()
		}
		return err
	}
	lockLater := func(ctx context.Context, e *execution) error {
		return WithLock(ctx, e.runner.n, e.run, func(context.Context) error { return nil })
	}
	resume := func(r rig) { r.store("a", api.OperationRunning) }
	for name, c := range map[string]struct {
		lock      func(context.Context, *execution) error
		state     api.OperationState
		meanwhile func(rig) // nil if the command must not wait
		want      error
	}{
		"the holder runs":             {lockAtStart, api.OperationRunning, nil, cluster.ErrConflict},
		"the lock expires":            {lockAtStart, api.OperationInterrupted, rig.unlock, nil},
		"the holder is resumed":       {lockAtStart, api.OperationInterrupted, resume, cluster.ErrConflict},
		"a later step needs the lock": {lockLater, api.OperationInterrupted, rig.unlock, nil},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.store("a", c.state)
			r.lockFor("a")
			e := execution{runner: r.Runner, run: r.newRun(testKind, "root", func(error) {})}
			hasWaited := func() bool {
				part, _ := e.run.steps.read(0)
				return len(part.Lines) > 0
			}
			result := make(chan error, 1)
			r.background(func(ctx context.Context) { result <- c.lock(ctx, &e) })
			if c.meanwhile != nil {
				wait.Until(t, "the wait for the lock", hasWaited)
				c.meanwhile(r)
			}
			if err := <-result; !errors.Is(err, c.want) || hasWaited() != (c.meanwhile != nil) {
				t.Errorf("got %v, want %v; waited: %t", err, c.want, hasWaited())
			}
		})
	}
}

func TestLockAfterTimeout(t *testing.T) {
	r := adoptionRigs(t)(t)
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errTimeout)
	_, err := acquireLock(ctx, r.n, cancel, r.newRun(testKind, "root", cancel))
	if err == nil || !strings.HasSuffix(err.Error(), "nothing was started: "+errTimeout.Error()) {
		t.Errorf("got %v", err)
	}
}
