package restore

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
)

const (
	// checkInterval is the time between restore checks. recheckInterval applies after a check found a problem.
	checkInterval   = 7 * 24 * time.Hour
	recheckInterval = 24 * time.Hour
	// minBackupAge is how old a full backup must be before it is checked.
	minBackupAge = time.Hour
	// schedulerInterval paces the in-memory test for due work. checkRetryDelay follows a check that could not run.
	schedulerInterval = 10 * time.Second
	checkRetryDelay   = 3 * time.Hour
	// checkTimeout bounds a scheduled check, which takes days for many terabytes.
	checkTimeout = 7 * 24 * time.Hour
)

type checkHistory struct {
	last        *api.RestoreCheck // nil if there was none
	lastAttempt time.Time         // by this node, with any outcome
	firstFull   time.Time         // end of the oldest restorable full backup, or zero
}

func decideCheckDue(c checkHistory, now time.Time) bool {
	switch {
	case c.firstFull.IsZero(), now.Sub(c.firstFull) < minBackupAge, now.Sub(c.lastAttempt) < checkRetryDelay:
		return false
	case c.last == nil:
		return true
	case c.last.Problem != "":
		return now.Sub(c.last.Started) >= recheckInterval
	}
	return now.Sub(c.last.Started) >= checkInterval
}

// RunCheckScheduler starts a weekly restore check while this node owns the gate.
func (r *Manager) RunCheckScheduler(ctx context.Context, runner *ops.Runner) error {
	var lastAttempt time.Time
	for node.WaitTick(ctx, schedulerInterval) {
		r.cleanUpCheck(ctx)
		b := r.n.World().Backups
		if b == nil || !b.On || !r.host.OwnsGate() {
			continue
		}
		c := checkHistory{last: b.Check, lastAttempt: lastAttempt, firstFull: b.From}
		if !decideCheckDue(c, time.Now()) {
			continue
		}
		// The cached result may predate a failover.
		var err error
		if c.last, err = LastCheck(ctx, r.n); err != nil || !decideCheckDue(c, time.Now()) {
			continue
		}
		req := api.OperationRequest{ID: KeyCheck, Actor: "schedule", Timeout: checkTimeout}
		// A check that cannot run shows in the log and in the age of the last result.
		runner.Do(ctx, checkOperation, req, func(api.OperationLine) {})
		lastAttempt = time.Now()
	}
	return nil
}
