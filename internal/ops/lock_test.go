package ops

import (
	"context"
	"errors"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/tests/kit/wait"
)

func TestLockOfInterruptedOperation(t *testing.T) {
	type rig = *adoptionRig
	newRig := adoptionRigs(t)
	for name, c := range map[string]struct {
		state     api.OperationState
		meanwhile func(rig) // nil if the command must not wait
		want      error
	}{
		"the holder runs":       {api.OperationRunning, nil, cluster.ErrConflict},
		"the lock expires":      {api.OperationInterrupted, rig.unlock, nil},
		"the holder is resumed": {api.OperationInterrupted, func(r rig) { r.store("a", api.OperationRunning) }, cluster.ErrConflict},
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
			r.background(func(ctx context.Context) {
				unlock, err := e.lock(ctx)
				if err == nil {
					unlock()
				}
				result <- err
			})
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
