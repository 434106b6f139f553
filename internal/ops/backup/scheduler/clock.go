package scheduler

import (
	"context"
	"time"

	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/settings"
)

const (
	// minClockStep is the smallest step of the primary's clock that causes a backup. A restore to a later time then need not replay
	// commits whose dates are out of order.
	minClockStep = 10 * time.Second
	// clockSettleTime delays scheduled backups after a step, which is often undone at once.
	clockSettleTime = time.Minute
)

// clockStep returns how far the wall clock was set between two results of time.Now: the difference between their distance on the wall
// clock, which Round(0) selects, and on the monotonic clock.
func clockStep(before, after time.Time) time.Duration {
	return after.Round(0).Sub(before.Round(0)) - after.Sub(before)
}

// noteClockStep discards what the scheduler concluded by the former time.
func (rs *repoState) noteClockStep() {
	rs.steppedAt, rs.lastBeforeStep = time.Now(), ""
	rs.startOver()
}

// past returns the time of an event, or the time at which the event was first seen if it is dated in the future. Otherwise every backup
// would seem to precede the event, and another would be due until that date.
func (rs *repoState) past(event, now time.Time) time.Time {
	at, replaced := rs.replacedDates[event.Unix()]
	if !replaced {
		at = event
	}
	if dates.IsFuture(at, now) {
		if rs.replacedDates == nil {
			rs.replacedDates = map[int64]time.Time{}
		}
		at = now.Truncate(time.Second)
		rs.replacedDates[event.Unix()] = at
	}
	return at
}

// correctSince moves the start of archiving out of the future, where it would hide every new backup. The search for gaps still keeps
// the recovery window from spanning a time without archiving.
func (s *Scheduler) correctSince(ctx context.Context, v settings.Stored, rev int64) {
	v.Since = dates.Now(s.n).Add(-firstBackupDelay).UTC().Truncate(time.Second)
	if err := s.settings.Put(ctx, v, rev); err != nil {
		s.n.Log.Warn("cannot correct the start of WAL archiving, which is in the future", "err", err)
	}
}
