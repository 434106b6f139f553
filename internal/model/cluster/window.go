package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // every node must know the window's zone, also a host without a time zone database
)

const (
	minWindowLength = 30 * time.Minute
	maxWindowLength = 12 * time.Hour
	maxWindowBytes  = 100
)

// Window is a maintenance window that recurs every week.
type Window struct {
	days   []string
	opens  time.Time // only the hour and the minute count
	length time.Duration
	zone   *time.Location
}

// ParseWindow parses "DAYS HH:MM-HH:MM [ZONE]". DAYS is "daily" or a list such as "sat,sun". The default zone is UTC.
func ParseWindow(text string) (Window, error) {
	refuse := func(format string, args ...any) (Window, error) {
		return Window{}, fmt.Errorf(`updates.window %s: use off, or a value such as "sun 03:00-05:00 Europe/Berlin"`,
			fmt.Sprintf(format, args...))
	}
	fields := strings.Fields(text)
	if len(text) > maxWindowBytes || len(fields) < 2 || len(fields) > 3 {
		return refuse("needs days, times and an optional time zone, in at most %d bytes", maxWindowBytes)
	}
	w := Window{days: strings.Split(strings.ToLower(fields[0]), ","), zone: time.UTC}
	if strings.EqualFold(fields[0], "daily") {
		w.days = weekdays
	}
	for _, day := range w.days {
		if !slices.Contains(weekdays, day) {
			return refuse("has the day %q, which is neither daily nor one of %s", day, strings.Join(weekdays, ","))
		}
	}
	from, to, _ := strings.Cut(fields[1], "-")
	opens, fromErr := time.Parse("15:04", from)
	closes, toErr := time.Parse("15:04", to)
	if fromErr != nil || toErr != nil {
		return refuse("has the range %q, which is not two times from 00:00 to 23:59", fields[1])
	}
	const day = 24 * time.Hour
	w.opens, w.length = opens, (closes.Sub(opens)+day)%day
	if w.length < minWindowLength || w.length > maxWindowLength {
		return refuse("must last from %.0f minutes to %.0f hours", minWindowLength.Minutes(), maxWindowLength.Hours())
	}
	if len(fields) == 3 {
		var err error
		// The local zone may differ between the nodes.
		w.zone, err = time.LoadLocation(fields[2])
		if err != nil || fields[2] == "Local" || fields[2] == "localtime" {
			return refuse("has the unknown time zone %q", fields[2])
		}
	}
	return w, nil
}

// Next returns the occurrence that is open at now, or else the next one. On the day of a daylight-saving change, the window
// still opens once and keeps its length.
func (w Window) Next(now time.Time) (start, end time.Time) {
	year, month, day := now.In(w.zone).Date()
	for day--; ; day++ { // yesterday's window may last past midnight
		clock := time.Date(year, month, day, w.opens.Hour(), w.opens.Minute(), 0, 0, time.UTC)
		start = time.Date(year, month, day, w.opens.Hour(), w.opens.Minute(), 0, 0, w.zone)
		// For a time that the clocks skip, time.Date returns a time on either side of the change. Open at the change.
		switch zoneStart, zoneEnd := start.ZoneBounds(); strings.Compare(start.Format(time.DateTime), clock.Format(time.DateTime)) {
		case -1:
			start = zoneEnd
		case 1:
			start = zoneStart
		}
		if end = start.Add(w.length); end.After(now) && slices.Contains(w.days, weekdays[clock.Weekday()]) {
			return start, end
		}
	}
}
