package node

import (
	"context"
	"time"

	"pgha/internal/base/tick"
)

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}

// WaitTick waits for the next tick of period, aligned with other periodic work. It returns false if ctx is done first.
func WaitTick(ctx context.Context, period time.Duration) bool { return Sleep(ctx, tick.Until(period)) }
