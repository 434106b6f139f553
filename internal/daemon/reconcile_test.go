package daemon

import (
	"testing"
	"time"

	"pgha/tests/kit/wait"
)

func TestLongStepIsNotAStall(t *testing.T) {
	hourAgo := time.Now().Add(-time.Hour)
	n := &Daemon{lastReconcile: hourAgo, lastProgress: hourAgo}
	defer n.beginLongStep()()
	wait.Until(t, "a sign of life", func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return time.Since(n.lastProgress) < reconcileStallTimeout && n.lastReconcile.Equal(hourAgo) // no pass has finished
	})
}
