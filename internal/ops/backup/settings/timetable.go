package settings

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"time"
)

// Timetable is the parsed form of Settings.At and Settings.Full.
type Timetable struct {
	at   time.Duration // after midnight
	full [7]bool       // by weekday
}

var weekdays = []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}

// Timetable parses the backup times and delays them by jitter; see [Cache.ScheduleJitter].
func (s Settings) Timetable(jitter time.Duration) (Timetable, error) {
	var out Timetable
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

// Last returns the latest scheduled time that is not after now, optionally of a full backup.
func (t Timetable) Last(now time.Time, full bool) time.Time {
	const maxDaysAgo = 14 // ends the search in a timetable without full backups
	for daysAgo := 0; ; daysAgo++ {
		day := time.Date(now.Year(), now.Month(), now.Day()-daysAgo, 0, 0, 0, 0, now.Location())
		// Use wall-clock time, also across a DST change.
		at := time.Date(day.Year(), day.Month(), day.Day(), 0, 0, int(t.at/time.Second), 0, now.Location())
		isWantedKind := !full || t.full[day.Weekday()]
		if (isWantedKind && !at.After(now)) || daysAgo > maxDaysAgo {
			return at
		}
	}
}

// Next returns the time of the next scheduled backup and whether it is full.
func (t Timetable) Next(now time.Time) (at time.Time, full bool) {
	// It is due within one wall-clock day, which can have 25 hours.
	for _, ahead := range []time.Duration{24 * time.Hour, 26 * time.Hour} {
		if at = t.Last(now.Add(ahead), false); at.After(now) {
			break
		}
	}
	day := at.Add(-t.at) // the jitter may have moved at past midnight
	return at, t.full[day.Weekday()]
}

// ScheduleJitter returns a per-cluster delay of under an hour, so that clusters do not all access their storage at once.
func (c *Cache) ScheduleJitter() time.Duration {
	h := fnv.New32a()
	_, _ = h.Write([]byte(c.n.State.ClusterID)) // cannot fail
	return time.Duration(h.Sum32()%60) * time.Minute
}
