// Package age compares stored times with the clock. A clock that was ahead leaves times in the future, which a plain subtraction
// would call recent until that date. Here they count as unknown, so that the work is due again.
package age

import "time"

// maxAhead is how far in the future a time is still believed. Another host's clock may have supplied it.
const maxAhead = time.Hour

// Within reports whether t is younger than limit. A future time counts only if it is credible, and ahead by less than limit.
func Within(t, now time.Time, limit time.Duration) bool {
	return now.Sub(Credible(t, now)).Abs() < limit
}

// Credible returns t, or the zero time if t is more than an hour in the future.
func Credible(t, now time.Time) time.Time {
	if t.Sub(now) > maxAhead {
		return time.Time{}
	}
	return t
}
