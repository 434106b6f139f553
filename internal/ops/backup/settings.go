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

// Settings say where backups go, when they are made, and for how long they are kept. A
// field that is empty has its default.
type Settings struct {
	// Store is what [pgbackrest.ParseStore] reads; "": the data nodes' own disks.
	Store string `json:"store,omitempty"`
	// At is the time of the day, on the clock of the host that makes them: 02:00.
	At string `json:"at,omitempty"`
	// Full are the days with a full backup, as "sun,wed": sun, and on the nodes' own disks
	// wed, too. The others copy what has
	// changed.
	Full string `json:"full,omitempty"`
	// KeepDays is for how long one can go back: 14, and 3 on the nodes' own disks. There
	// has to be room for as long, and from one full backup to the next in addition.
	KeepDays int `json:"keep_days,omitempty"`
	// From is who makes them if it can: replica or primary.
	From string `json:"from,omitempty"`
}

// Defaults of the settings.
const (
	defaultAt        = "02:00"
	defaultFull      = "sun"
	defaultFullDisks = "sun,wed" // there has to be room for the WAL since the last but one
	defaultKeep      = 14
	defaultKeepDisks = 3
	maxKeep          = 3650

	fromReplica = "replica"
	fromPrimary = "primary"
)

// Keep is for how many days one can go back.
func (s Settings) Keep() int {
	if s.Store == "" {
		return cmp.Or(s.KeepDays, defaultKeepDisks)
	}
	return cmp.Or(s.KeepDays, defaultKeep)
}

// full are the days with a full backup.
func (s Settings) full() string {
	if s.Store == "" {
		return cmp.Or(s.Full, defaultFullDisks)
	}
	return cmp.Or(s.Full, defaultFull)
}

// Validate reports everything that is wrong with the settings.
func (s Settings) Validate() error {
	var errs []error
	if s.Store != "" {
		_, err := pgbackrest.ParseStore(s.Store)
		errs = append(errs, err)
	}
	if s.KeepDays < 0 || s.KeepDays > maxKeep {
		errs = append(errs, fmt.Errorf("backups are kept for 1 to %d days, not %d", maxKeep, s.KeepDays))
	}
	if !slices.Contains([]string{"", fromReplica, fromPrimary}, s.From) {
		errs = append(errs, fmt.Errorf("backups are made by the %s or the %s, not %q", fromReplica, fromPrimary, s.From))
	}
	_, err := s.schedule(0)
	return errors.Join(append(errs, err)...)
}

// schedule is when backups are made.
type schedule struct {
	at   time.Duration // after midnight
	full [7]bool       // by the day of the week
}

var days = []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}

// schedule reads the times. late is what the cluster is late by, so that not all of them
// ask a store at once.
func (s Settings) schedule(late time.Duration) (schedule, error) {
	var out schedule
	at, err := time.Parse("15:04", cmp.Or(s.At, defaultAt))
	if err != nil {
		return out, fmt.Errorf("the time of backups is one of the day, as 02:00, not %q", s.At)
	}
	out.at = time.Duration(at.Hour())*time.Hour + time.Duration(at.Minute())*time.Minute + late
	for _, name := range strings.Split(s.full(), ",") {
		i := slices.Index(days, strings.TrimSpace(name))
		if i < 0 {
			return out, fmt.Errorf("full backups are made on days of the week, as sun,wed, not on %q", name)
		}
		out.full[i] = true
	}
	return out, nil
}

// last is the latest time before now that the schedule has for a backup, or for a full one.
func (s schedule) last(now time.Time, full bool) time.Time {
	for back := 0; ; back++ {
		day := time.Date(now.Year(), now.Month(), now.Day()-back, 0, 0, 0, 0, now.Location())
		// By the clock on the wall, also on a day on which it is changed.
		at := time.Date(day.Year(), day.Month(), day.Day(), 0, 0, int(s.at/time.Second), 0, now.Location())
		if !at.After(now) && (!full || s.full[day.Weekday()]) || back > 14 {
			return at
		}
	}
}

// past is what there is of backups when it is asked whether one is due.
type past struct {
	full  time.Time // when the last full one was begun; zero: there is none
	any   time.Time // the last of any kind
	tried time.Time // when the last try was begun, whatever came of it
	vain  int       // how many in a row came to nothing
	// gap says that WAL after the last full one is missing, or that the database was put
	// back since: only another one can be restored to the newest state, or simply.
	gap bool
	// tablespace is the creation time of a tablespace that no backup has yet; zero if there is none.
	tablespace time.Time
}

// kind is a kind of backup.
type kind string

// The kinds; none is due most of the time.
const (
	none        kind = ""
	full        kind = "full"
	incremental kind = "incremental"
)

// After a try that came to nothing there is another one soon, as something may have been in
// its way for a moment: a backup that a former primary has begun, or a switchover. Then they
// come less and less often.
const tryFirst, tryAgain = 30 * time.Second, 30 * time.Minute

// pause is how long after the last try the next may be. Of one that has not failed it is not known
// yet what came of it.
func (p past) pause() time.Duration {
	if p.vain == 0 {
		return tryAgain
	}
	return min(tryFirst<<min(p.vain-1, 6), tryAgain)
}

// decideDue says which backup is to be made now. One that was missed, for want of a store
// or of a primary, is made as soon as it can be.
func decideDue(s schedule, p past, now time.Time) kind {
	switch {
	case p.tried.After(p.any) && now.Sub(p.tried) < p.pause():
		return none
	case p.full.IsZero(), p.gap, p.full.Before(s.last(now, true)):
		return full
	case p.any.Before(s.last(now, false)), !p.tablespace.IsZero() && now.Sub(p.tablespace) >= tablespaceDelay:
		return incremental
	}
	return none
}
