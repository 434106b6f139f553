package daemon

import (
	"testing"
	"time"

	"pgha/tests/wait"
)

// A round that is known to last is not taken for stuck.
func TestLongRound(t *testing.T) {
	was := time.Now().Add(-time.Hour)
	n := &Daemon{lastTick: was, alive: was}
	defer n.long()()
	wait.Until(t, "a sign of life", func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return time.Since(n.alive) < reconcileStuck && n.lastTick.Equal(was) // no round is over
	})
}
