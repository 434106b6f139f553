package backup

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

const (
	// minClockStep is the least change of the primary's clock that a backup follows. A restore to a later time then need not replay
	// commits whose dates are out of order.
	minClockStep = 10 * time.Second
	// clockSettleTime delays scheduled backups after a step, which is often undone at once.
	clockSettleTime = time.Minute
)

// isFuture reports whether a stored time is from a clock that was ahead of the present one.
func isFuture(stored, now time.Time) bool { return stored.Sub(now) > clocks.Tolerance }

// correctedNow returns the time, by the majority's clock if this node's is wrong.
func correctedNow(n *node.Node) time.Time { return n.Clock().Correct(time.Now()) }

// readClocks compares the members' clocks afresh.
func readClocks(ctx context.Context, n *node.Node) clocks.Survey {
	n.CheckClock(ctx)
	return n.Clocks()
}

// decideDating refuses a backup if the clock of its node is wrong, or that of the primary, which dates a replica's backup too.
// Clocks that merely differ prevent no backup: a wrong date is better than none.
func decideDating(survey clocks.Survey, self, primary string) error {
	for _, name := range []string{primary, self} {
		if verdict := survey.Decide(name); verdict.State == clocks.Wrong {
			return cluster.Errorf(cluster.CodeConflict, "the clock of %s is wrong by %s, so %s takes no backup: correct that clock",
				name, api.Age(verdict.Offset.Abs().Round(time.Minute)), self)
		}
	}
	return nil
}

// rejectsCertificate reports whether a peer's clock is so wrong that it accepts no new connection from this node.
func (m *Manager) rejectsCertificate(peer string) bool {
	survey := m.n.Clocks()
	return survey.Decide(peer).State == clocks.Wrong && m.n.Certs.Validity().Excludes(survey.Times[peer])
}

// labelZone returns the offset from UTC for backup labels. Older versions use the host's zone, and west of UTC they could take no backup
// for hours after a label in UTC.
func labelZone(members []cluster.Member, now time.Time) time.Duration {
	if node.RequireOneVersion(members) == nil {
		return 0
	}
	_, seconds := now.Zone()
	return time.Duration(seconds) * time.Second
}

// clockStep returns how far the wall clock was set between two results of time.Now.
func clockStep(before, after time.Time) time.Duration {
	return after.Round(0).Sub(before.Round(0)) - after.Sub(before)
}

// noteClockStep discards what the scheduler concluded by the former time.
func (rs *repoState) noteClockStep() {
	rs.steppedAt, rs.lastBeforeStep = time.Now(), ""
	rs.lastScan, rs.lastAttempt = time.Time{}, time.Time{}
}

// past replaces the time of an event in the future by the time at which it was first seen. One backup then follows the event, instead of
// one after the other until its date.
func (rs *repoState) past(event, now time.Time) time.Time {
	at, replaced := rs.replacedDates[event.Unix()]
	if !replaced {
		at = event
	}
	if isFuture(at, now) {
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
func (m *Manager) correctSince(ctx context.Context, v storedSettings, rev int64) {
	v.Since = correctedNow(m.n).Add(-firstBackupDelay).UTC().Truncate(time.Second)
	if err := m.putSettings(ctx, v, rev); err != nil {
		m.n.Log.Warn("cannot correct the start of WAL archiving, which is in the future", "err", err)
	}
}
