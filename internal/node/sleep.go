package node

import (
	"context"
	"time"

	"pgha/internal/base/tick"
)

// Sleep waits for d and says whether ctx is still alive.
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

// Each waits for the next moment of a period, which is that of others too, and says whether
// ctx is still alive.
func Each(ctx context.Context, period time.Duration) bool { return Sleep(ctx, tick.Until(period)) }
