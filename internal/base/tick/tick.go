// Package tick has what is done time and again, and has no hurry, happen together: to wake
// an idle process costs more than most of it does.
package tick

import "time"

// Next is the next full moment of a period, by the clock. It is half a period away at least:
// who wakes a little early does not do its work twice.
func Next(now time.Time, period time.Duration) time.Time {
	return now.Add(period / 2).Truncate(period).Add(period)
}

// Until is how long it takes until then.
func Until(period time.Duration) time.Duration {
	now := time.Now()
	return Next(now, period).Sub(now)
}
