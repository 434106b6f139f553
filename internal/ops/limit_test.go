package ops

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

func TestOperationEndsAtStallOrTimeout(t *testing.T) {
	for name, c := range map[string]struct {
		spec                      Spec
		timeout, worksFor, endsAt time.Duration
		cause                     error
	}{
		"stuck":                {Spec{}, 0, 0, time.Hour, stall.ErrStalled},
		"slow, then stuck":     {Spec{}, 0, 5 * time.Hour, 6 * time.Hour, stall.ErrStalled},
		"quick and stuck":      {Quick(Spec{}), 0, 0, 2 * time.Minute, stall.ErrStalled},
		"quick, but slow":      {Quick(Spec{}), 0, time.Hour, 62 * time.Minute, stall.ErrStalled},
		"patient and stuck":    {Patient(Spec{}), 0, 0, 24 * time.Hour, stall.ErrStalled},
		"slow with a timeout":  {Spec{}, time.Hour, 5 * time.Hour, time.Hour, errTimeout},
		"stuck with a timeout": {Quick(Spec{}), time.Hour, 0, time.Hour, errTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := node.New(config.Paths{}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
			start := time.Now()
			ctx, cancel := NewRunner(n, nil).limit(t.Context(), c.spec, c.timeout)
			defer cancel()
			for time.Since(start) < c.worksFor && poll.Sleep(ctx, time.Minute) {
				stall.Advance(ctx)
			}
			<-ctx.Done()
			if took := time.Since(start); !errors.Is(context.Cause(ctx), c.cause) || took < c.endsAt || took > c.endsAt*21/20 {
				t.Errorf("%s: ended after %s: %v", name, took, context.Cause(ctx))
			}
		})
	}
}
