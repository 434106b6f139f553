// Package tick aligns periodic, non-urgent work, because waking an idle process costs more than most of that work.
package tick

import "time"

// Next returns the next wall-clock multiple of period that is at least half a period away, so that a caller that wakes early does
// not run twice.
func Next(now time.Time, period time.Duration) time.Time {
	return now.Add(period / 2).Truncate(period).Add(period)
}

// Until returns the time remaining until [Next].
func Until(period time.Duration) time.Duration {
	now := time.Now()
	return Next(now, period).Sub(now)
}

// Within is like [Until], but never exceeds period. It suits a check whose interval bounds the time until a fault is noticed.
func Within(period time.Duration) time.Duration {
	if wait := Until(period); wait <= period {
		return wait
	}
	return period / 2 // the next call reaches a tick
}
