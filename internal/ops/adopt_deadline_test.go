package ops

import (
	"context"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/wait"
)

func TestResumedOperationKeepsItsTimeout(t *testing.T) {
	newRig := adoptionRigs(t)
	for name, c := range map[string]struct {
		left      time.Duration
		rollsBack bool
		want      api.OperationState
	}{
		"time is left":      {time.Hour, false, api.OperationDone},
		"the time is up":    {-time.Second, false, api.OperationCanceled},
		"it is rolled back": {-time.Second, true, api.OperationDone},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.work = &Unfinished{RollsBack: c.rollsBack, Run: func(ctx context.Context, _ *Run) (any, error) { return nil, ctx.Err() }}
			ctx, cancel := context.WithTimeout(t.Context(), c.left)
			defer cancel()
			first := r.newRun(testKind, "root", func(error) {})
			r.recordDeadline(ctx, first)
			r.store("a", api.OperationInterrupted, resumable, func(rec *record) { rec.Deadline = first.snapshot().Deadline })
			r.pass()
			wait.Until(t, "the end", func() bool { return !r.stored("a").IsOpen() })
			if rec := r.stored("a"); rec.State != c.want || rec.Deadline.IsZero() {
				t.Errorf("got %+v", rec)
			}
		})
	}
}
