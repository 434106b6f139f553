package stall

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pgha/internal/base/poll"
)

// workForDay calls step every ten seconds.
func workForDay(ctx context.Context, step func(i int64)) error {
	for i := range int64(24 * time.Hour / (10 * time.Second)) {
		if !poll.Sleep(ctx, 10*time.Second) {
			return ctx.Err()
		}
		step(i)
	}
	return nil
}

func withBacklog(size func(i int64) int64) func(context.Context) error {
	return func(ctx context.Context) error {
		var backlog Backlog
		return workForDay(ctx, func(i int64) { backlog.Observe(ctx, size(i)) })
	}
}

func withPosition(position func() (int64, error)) func(context.Context) error {
	return func(ctx context.Context) error {
		defer Watch(ctx, Changes(func(context.Context) (int64, error) { return position() }))()
		return workForDay(ctx, func(int64) {})
	}
}

func TestLimitEndsOnlyStuckWork(t *testing.T) {
	const never = 0
	slow := func(ctx context.Context) error { return workForDay(ctx, func(int64) { Advance(ctx) }) }
	for name, c := range map[string]struct {
		work     func(context.Context) error
		stallsAt time.Duration
	}{
		"slow":                     {slow, never},
		"slow below another limit": {func(ctx context.Context) error { return Run(ctx, time.Hour, slow) }, never},
		"stuck beside other work": {func(outer context.Context) error {
			return Run(outer, time.Hour, func(ctx context.Context) error { return workForDay(ctx, func(int64) { Advance(outer) }) })
		}, time.Hour},
		"a shrinking backlog":       {withBacklog(func(i int64) int64 { return 1e6 - i }), never},
		"a backlog that stays":      {withBacklog(func(i int64) int64 { return 100 + i%2 }), 70 * time.Second},
		"a backlog that gets stuck": {withBacklog(func(i int64) int64 { return max(359-i, 0) }), 61 * time.Minute},
		"a moving position":         {withPosition(func() (int64, error) { return time.Now().Unix() / 50, nil }), never},
		"a fixed position":          {withPosition(func() (int64, error) { return 7, nil }), time.Minute},
		"an unreadable position":    {withPosition(func() (int64, error) { return time.Now().Unix(), errors.New("lost") }), time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := Run(t.Context(), time.Minute, c.work)
			late := time.Since(start) - c.stallsAt
			isStalled := errors.Is(err, ErrStalled) && late >= 0 && late <= time.Minute/checksPerLimit
			if c.stallsAt == never && err != nil || c.stallsAt != never && !isStalled {
				t.Errorf("%s: ended after %s: %v", name, time.Since(start), err)
			}
		})
	}
}
