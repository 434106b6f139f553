package backup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/internal/pg/pgbackrest"
)

// Settings are the repository, schedule and retention of backups. Empty fields take their defaults.
type Settings struct {
	// Store is a URL for [pgbackrest.ParseStore], or "" for node-local repositories.
	Store string `json:"store,omitempty"`
	// At is the time of day in the host's time zone. The default is 02:00.
	At string `json:"at,omitempty"`
	// Full lists the weekdays with a full backup; the others get an incremental backup. The default is "sun", or "sun,wed" for
	// node-local repositories.
	Full string `json:"full,omitempty"`
	// KeepDays is the PITR window. The default is 14, or 3 for node-local repositories. The repository needs space for this
	// period plus the interval between full backups.
	KeepDays int `json:"keep_days,omitempty"`
	// From is the preferred backup source: replica or primary.
	From string `json:"from,omitempty"`
}

// Defaults of the settings.
const (
	defaultAt                 = "02:00"
	defaultFullDays           = "sun"
	defaultLocalFullDays      = "sun,wed" // the disk must hold all WAL since the second-newest full backup
	defaultRetentionDays      = 14
	defaultLocalRetentionDays = 3
	maxRetentionDays          = 3650

	fromReplica = "replica"
	fromPrimary = "primary"
)

// RetentionDays returns KeepDays or its default.
func (s Settings) RetentionDays() int {
	if s.Store == "" {
		return cmp.Or(s.KeepDays, defaultLocalRetentionDays)
	}
	return cmp.Or(s.KeepDays, defaultRetentionDays)
}

func (s Settings) fullDays() string {
	if s.Store == "" {
		return cmp.Or(s.Full, defaultLocalFullDays)
	}
	return cmp.Or(s.Full, defaultFullDays)
}

// Validate reports everything that is wrong with the settings.
func (s Settings) Validate() error {
	var errs []error
	if s.Store != "" {
		_, err := pgbackrest.ParseStore(s.Store)
		errs = append(errs, err)
	}
	if s.KeepDays < 0 || s.KeepDays > maxRetentionDays {
		errs = append(errs, fmt.Errorf("backups are kept for 1 to %d days, not %d", maxRetentionDays, s.KeepDays))
	}
	if !slices.Contains([]string{"", fromReplica, fromPrimary}, s.From) {
		errs = append(errs, fmt.Errorf("backups are taken on the %s or the %s, not %q", fromReplica, fromPrimary, s.From))
	}
	_, err := s.timetable(0)
	return errors.Join(append(errs, err)...)
}

// timetable is the parsed form of Settings.At and Settings.Full.
type timetable struct {
	at   time.Duration // after midnight
	full [7]bool       // by weekday
}

var weekdays = []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}

// timetable parses the backup times and delays them by jitter; see scheduleJitter.
func (s Settings) timetable(jitter time.Duration) (timetable, error) {
	var out timetable
	at, err := time.Parse("15:04", cmp.Or(s.At, defaultAt))
	if err != nil {
		return out, fmt.Errorf("the backup time must be a time of day such as 02:00, not %q", s.At)
	}
	out.at = time.Duration(at.Hour())*time.Hour + time.Duration(at.Minute())*time.Minute + jitter
	for _, name := range strings.Split(s.fullDays(), ",") {
		i := slices.Index(weekdays, strings.TrimSpace(name))
		if i < 0 {
			return out, fmt.Errorf("the days for full backups must be weekdays such as sun,wed, not %q", name)
		}
		out.full[i] = true
	}
	return out, nil
}

// last returns the latest scheduled time that is not after now, optionally of a full backup.
func (t timetable) last(now time.Time, full bool) time.Time {
	for daysAgo := 0; ; daysAgo++ {
		day := time.Date(now.Year(), now.Month(), now.Day()-daysAgo, 0, 0, 0, 0, now.Location())
		// Use wall-clock time, also across a DST change.
		at := time.Date(day.Year(), day.Month(), day.Day(), 0, 0, int(t.at/time.Second), 0, now.Location())
		if !at.After(now) && (!full || t.full[day.Weekday()]) || daysAgo > 14 {
			return at
		}
	}
}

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

type backupKind string

const (
	kindNone        backupKind = ""
	kindFull        backupKind = "full"
	kindIncremental backupKind = "incremental"
)

// Retries back off exponentially. The first comes soon, because the cause may be transient: a backup that a former primary
// started, or a switchover.
const minRetryDelay, maxRetryDelay = 30 * time.Second, 30 * time.Minute

// retryDelay returns the minimum time after the last attempt at a backup. Without a failure, that attempt's result is not known yet.
func retryDelay(consecutiveFailures int) time.Duration {
	if consecutiveFailures == 0 {
		return maxRetryDelay
	}
	return min(minRetryDelay<<min(consecutiveFailures-1, 6), maxRetryDelay)
}

// decideDue returns the kind of backup that is due. A backup missed for lack of a repository or a primary is taken as soon as possible.
func decideDue(s timetable, h backupHistory, now time.Time) backupKind {
	switch {
	case h.lastAttempt.After(h.lastBackup) && now.Sub(h.lastAttempt) < retryDelay(h.consecutiveFailures):
		return kindNone
	case h.lastFull.IsZero(), h.needsFull, h.lastFull.Before(s.last(now, true)):
		return kindFull
	case h.clockStepped, h.lastBackup.Before(s.last(now, false)), !h.newTablespace.IsZero() && now.Sub(h.newTablespace) >= tablespaceDelay:
		return kindIncremental
	}
	return kindNone
}
