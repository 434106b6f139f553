package scheduler

import (
	"time"

	"pgha/api"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// repoState is what the scheduler remembers about one repository. Only the node that schedules has it.
type repoState struct {
	node string                // that has the local repository; "" for the external repository
	repo int                   // the number of the local repository
	all  map[string]*repoState // of all repositories, by node; their statuses are published as one

	// The results of the last scan. A zero lastScan makes the next one due at once.
	lastScan          time.Time
	status            api.Backups
	settings          settings.Stored     // in force at that time
	evidence          pgbackrest.Evidence // against suspect backups, at that time
	newest            string              // label of the newest backup, whatever its date
	tablespaces       int                 // how many have been seen
	unconfirmedGaps   []string            // reported if the next scan finds them too
	scanFailed        bool
	bundleCheckFailed bool

	// published is the last status that the scheduler wrote to etcd, and seen the last one that it read there.
	published, seen statusMark

	// The attempts to take a backup. A zero lastAttempt allows the next one at once.
	lastAttempt         time.Time
	consecutiveFailures int
	lastFailure         string // "" if the last attempt succeeded
	replacement         replacement

	// The effects of wrong clocks.
	steppedAt      time.Time           // of the last clock step; monotonic
	lastBeforeStep string              // label of the newest backup at the first scan after that step; "" until that scan
	replacedDates  map[int64]time.Time // see [repoState.past]
}

func (rs *repoState) isExternal() bool { return rs.node == "" }

// startOver makes a scan due, and allows a backup without waiting for a retry.
func (rs *repoState) startOver() { rs.lastScan, rs.lastAttempt = time.Time{}, time.Time{} }

// history returns what decides whether a backup is due.
func (rs *repoState) history() backupHistory {
	h := backupHistory{lastAttempt: rs.lastAttempt, consecutiveFailures: rs.consecutiveFailures,
		needsFull: len(rs.status.Gaps) > 0, newTablespace: rs.status.NewTablespace}
	h.clockStepped = !rs.steppedAt.IsZero() && rs.newest == rs.lastBeforeStep
	if rs.status.LastFull != nil {
		h.lastFull = rs.status.LastFull.Started
	}
	if rs.status.Last != nil {
		h.lastBackup = rs.status.Last.Started
	}
	return h
}
