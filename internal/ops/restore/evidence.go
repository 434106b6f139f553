package restore

import (
	"context"
	"fmt"
	"time"

	"pgha/internal/pg/pgbackrest"
)

// recorder stores the damage that a restore has found. A failure to do so never fails the restore.
type recorder func(context.Context, pgbackrest.Evidence)

func (r recorder) record(ctx context.Context, found ...pgbackrest.Suspicion) {
	if r != nil && len(found) > 0 && ctx.Err() == nil {
		r(ctx, found)
	}
}

// suspectWarning is "" for a backup against which nothing is known.
func (c candidate) suspectWarning() string {
	switch {
	case c.Damaged:
		return fmt.Sprintf("the backup %s has pages with checksum errors", c.Label)
	case c.Suspect != "":
		return fmt.Sprintf("no better backup reaches the target than %s, which is suspect: %s. Rows may be missing", c.Label, c.Suspect)
	}
	return ""
}

// damageWarning says what is known against the backup, and against the WAL that is replayed until a time. Zero means all WAL.
func (c candidate) damageWarning(until time.Time) string {
	period := c.LaterDamage
	if period.Cause == "" || !until.IsZero() && until.Unix() <= period.Since {
		return c.suspectWarning()
	}
	when := "at an unknown time"
	if period.Since > 0 {
		when = "at some time after " + formatTime(time.Unix(period.Since, 0))
	}
	return joinWarnings(c.suspectWarning(), fmt.Sprintf("%s lost pages or commits %s. What it then wrote as the primary can remove rows "+
		"from this restore too: compare with an earlier state (pgha help damaged-data)", period.Source, when))
}
