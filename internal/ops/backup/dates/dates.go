// Package dates says which times the backups may trust. Backups, their retention and their schedule all depend on dates, and a
// node's clock may be wrong now or may have been wrong when a date was stored.
//
// Invariant: no backup is taken while the majority of the members finds the clock of its node, or of the primary, wrong.
package dates

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// Day is the unit of the retention, and the interval of scheduled backups.
const Day = 24 * time.Hour

// IsFuture reports whether a stored time is from a clock that was ahead of the present one.
func IsFuture(stored, now time.Time) bool { return stored.Sub(now) > clocks.Tolerance }

// Now returns the time, by the majority's clock if this node's is wrong.
func Now(n *node.Node) time.Time { return n.Clock().Correct(time.Now()) }

// ReadClocks compares the members' clocks now, instead of relying on the last periodic check.
func ReadClocks(ctx context.Context, n *node.Node) clocks.Survey {
	n.CheckClock(ctx)
	return n.Clocks()
}

// CheckClocks refuses a backup if the clock of its node is wrong, or that of the primary, which dates a replica's backup too.
// Clocks that merely differ prevent no backup: a wrong date is better than none.
func CheckClocks(survey clocks.Survey, self, primary string) error {
	for _, name := range []string{primary, self} {
		if verdict := survey.Decide(name); verdict.State == clocks.Wrong {
			return cluster.Errorf(cluster.CodeConflict, "the clock of %s is wrong by %s, so %s takes no backup: correct that clock",
				name, api.Age(verdict.Offset.Abs().Round(time.Minute)), self)
		}
	}
	return nil
}

// Earliest returns the earlier time, or b if a is zero.
func Earliest(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}
