package restore

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
)

const (
	// checkEvery is the time between two restore checks, and recheckEvery that after one
	// which has found something wrong.
	checkEvery   = 7 * 24 * time.Hour
	recheckEvery = 24 * time.Hour
	// settled is how old a full backup is before it is restored for a check.
	settled = time.Hour
	// dueEvery is how often it is looked whether a check is due, in memory, and tryAgain the
	// pause after one that could not be made.
	dueEvery = 10 * time.Second
	tryAgain = 3 * time.Hour
	// checkTimeout bounds one that nobody waits for. Of many terabytes it takes days.
	checkTimeout = 7 * 24 * time.Hour
)

// checked is what decides whether a check is due.
type checked struct {
	last  *api.RestoreCheck // nil: none
	tried time.Time         // when this node has tried one last, whatever came of it
	full  time.Time         // when the first full backup was whole that can be restored; zero: there is none
}

// decideCheck says whether a restore check is due.
func decideCheck(c checked, now time.Time) bool {
	switch {
	case c.full.IsZero(), now.Sub(c.full) < settled, now.Sub(c.tried) < tryAgain:
		return false
	case c.last == nil:
		return true
	case c.last.Problem != "":
		return now.Sub(c.last.Started) >= recheckEvery
	}
	return now.Sub(c.last.Started) >= checkEvery
}

// KeepChecking makes a restore check each week, by the node that clients write to.
func (r *Restores) KeepChecking(ctx context.Context, runner *ops.Runner) error {
	var tried time.Time
	for node.Each(ctx, dueEvery) {
		r.tidyCheck(ctx)
		b := r.n.World().Backups
		if b == nil || !b.On || !r.host.Owns() {
			continue
		}
		c := checked{last: b.Check, tried: tried, full: b.From}
		if !decideCheck(c, time.Now()) {
			continue
		}
		// What is in memory may be from before a failover.
		var err error
		if c.last, err = LastCheck(ctx, r.n); err != nil || !decideCheck(c, time.Now()) {
			continue
		}
		req := api.OperationRequest{ID: KeyCheck, Actor: "schedule", Timeout: checkTimeout}
		// Why one could not be made is in the log, and in the age of the last one.
		runner.Do(ctx, checkOperation, req, func(api.OperationLine) {})
		tried = time.Now()
	}
	return nil
}
