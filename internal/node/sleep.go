package node

import (
	"context"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/base/tick"
)

// WaitTick waits for the next tick of period, aligned with other periodic work. It returns false if ctx is done first.
func WaitTick(ctx context.Context, period time.Duration) bool {
	return poll.Sleep(ctx, tick.Until(period))
}
