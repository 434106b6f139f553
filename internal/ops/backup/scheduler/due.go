package scheduler

import (
	"time"

	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/backup/take"
)

// tablespaceDelay lets a script create more tablespaces, or make its own backup, before the scheduler makes one.
const tablespaceDelay = time.Minute

// backupHistory is the input of decideDue.
type backupHistory struct {
	lastFull            time.Time // start time; zero if there is none
	lastBackup          time.Time // of any kind
	lastAttempt         time.Time // successful or not
	consecutiveFailures int
	// needsFull is true after a WAL gap or a restore since the last full backup. Only a new full backup then leads directly to
	// the latest state.
	needsFull bool
	// newTablespace is the creation time of a tablespace that no backup has yet; zero if there is none.
	newTablespace time.Time
	// clockStepped is true if the primary's clock was set since the last backup.
	clockStepped bool
}

// isUrgent reports whether recent commits may not be restorable until the next backup has finished.
func (h backupHistory) isUrgent() bool {
	return h.lastFull.IsZero() || h.needsFull || h.clockStepped || !h.newTablespace.IsZero()
}

// Retries back off exponentially. The first comes soon, because the cause may be transient: a backup that a former primary
// started, or a switchover.
const minRetryDelay, maxRetryDelay = 30 * time.Second, 30 * time.Minute

// RetryDelay returns the minimum time between two attempts at a backup. It is longest if the last attempt has not failed, because its
// backup may just not be listed yet.
func RetryDelay(consecutiveFailures int) time.Duration {
	if consecutiveFailures == 0 {
		return maxRetryDelay
	}
	return min(minRetryDelay<<min(consecutiveFailures-1, 6), maxRetryDelay)
}

// decideDue returns the kind of backup that is due. A backup missed for lack of a repository or a primary is taken as soon as possible.
func decideDue(s settings.Timetable, h backupHistory, now time.Time) take.Kind {
	awaitsRetry := h.lastAttempt.After(h.lastBackup) && now.Sub(h.lastAttempt) < RetryDelay(h.consecutiveFailures)
	fullIsScheduled := h.lastFull.Before(s.Last(now, true))
	backupIsScheduled := h.lastBackup.Before(s.Last(now, false))
	tablespaceWaits := !h.newTablespace.IsZero() && now.Sub(h.newTablespace) >= tablespaceDelay
	switch {
	case awaitsRetry:
		return take.KindNone
	case h.lastFull.IsZero(), h.needsFull, fullIsScheduled:
		return take.KindFull
	case h.clockStepped, backupIsScheduled, tablespaceWaits:
		return take.KindIncremental
	}
	return take.KindNone
}
