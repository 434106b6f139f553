// Package stall limits work that grows with the data by lack of progress, because no duration fits both a gigabyte and a terabyte.
//
// Progress travels up through the context: code that sees work advance calls [Advance], and each enclosing limit starts again. Report
// only what brings the end nearer. A retry or a heartbeat is not progress, and would keep stuck work alive forever.
package stall

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// ErrStalled is wrapped by the cause of a context whose work has made no progress within its limit.
var ErrStalled = errors.New("no progress")

// checksPerLimit is the precision of a limit. A host that was frozen, and could see no progress, loses only one or two checks.
const checksPerLimit = 20

type observerKey struct{}

// OnProgress returns a context for which each [Advance] also calls observe. observe must not block.
func OnProgress(ctx context.Context, observe func()) context.Context {
	return context.WithValue(ctx, observerKey{}, func() {
		observe()
		Advance(ctx)
	})
}

// Advance reports that the work of ctx has made progress. It is cheap enough for each block of a copy.
func Advance(ctx context.Context) {
	if observe, ok := ctx.Value(observerKey{}).(func()); ok {
		observe()
	}
}

// WithLimit is like [context.WithTimeout], but each [Advance] starts the time again.
func WithLimit(parent context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	var advanced atomic.Bool
	ctx, cancel := context.WithCancelCause(OnProgress(parent, func() { advanced.Store(true) }))
	go func() {
		checks := time.NewTicker(max(limit/checksPerLimit, time.Nanosecond))
		defer checks.Stop()
		for idle := 0; idle < checksPerLimit; {
			select {
			case <-ctx.Done():
				return
			case <-checks.C:
			}
			idle++
			if advanced.Swap(false) {
				idle = 0
			}
		}
		cancel(fmt.Errorf("%w for %s", ErrStalled, limit))
	}()
	return ctx, func() { cancel(nil) }
}

// Run calls work with a context of [WithLimit], and passes its error through [Explain].
func Run(ctx context.Context, limit time.Duration, work func(context.Context) error) error {
	ctx, cancel := WithLimit(ctx, limit)
	defer cancel()
	return Explain(ctx, work(ctx))
}

// Explain adds the stall of ctx to an error that it has caused, which alone would say "context canceled" or "signal: killed".
func Explain(ctx context.Context, err error) error {
	cause := context.Cause(ctx)
	if err == nil || errors.Is(err, ErrStalled) || !errors.Is(cause, ErrStalled) {
		return err
	}
	return fmt.Errorf("%w: %w", cause, err)
}
