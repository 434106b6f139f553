package check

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
	// checkRetryDelay follows a check that could not run.
	checkRetryDelay = 3 * time.Hour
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

// Schedule starts a weekly restore check while this node owns the gate.
type Schedule struct {
	Node      *node.Node
	Runner    *ops.Runner
	Operation ops.Spec
	OwnsGate  func() bool

	lastAttempt time.Time
}

// RunIfDue runs a check if one is due, and waits for its end.
func (s *Schedule) RunIfDue(ctx context.Context) {
	b := s.Node.World().Backups
	if b == nil || !b.On || !s.OwnsGate() {
		return
	}
	c := checkHistory{last: b.Check, lastAttempt: s.lastAttempt, firstFull: b.From}
	if !decideCheckDue(c, time.Now()) {
		return
	}
	// The cached result may predate a failover.
	var err error
	c.last, err = Last(ctx, s.Node)
	if err != nil || !decideCheckDue(c, time.Now()) {
		return
	}
	req := api.OperationRequest{ID: Key, Actor: "schedule", Timeout: checkTimeout}
	// A check that cannot run shows in the log and in the age of the last result.
	s.Runner.Do(ctx, s.Operation, req, func(api.OperationLine) {})
	s.lastAttempt = time.Now()
}
