package selection

import (
	"context"
	"fmt"
	"time"

	"pgha/internal/ops/restore/message"
	"pgha/internal/pg/pgbackrest"
)

// Recorder stores the damage that a restore has found. A failure to do so never fails the restore.
type Recorder func(context.Context, pgbackrest.Evidence)

// Record stores any findings. It ignores those of canceled work, which may stem from the cancellation.
func (r Recorder) Record(ctx context.Context, found ...pgbackrest.Suspicion) {
	if r != nil && len(found) > 0 && ctx.Err() == nil {
		r(ctx, found)
	}
}

// SuspectWarning is "" for a backup against which nothing is known.
func (c Candidate) SuspectWarning() string {
	switch {
	case c.Damaged:
		return fmt.Sprintf("the backup %s has pages with checksum errors", c.Label)
	case c.Suspect != "":
		return fmt.Sprintf("no better backup reaches the target than %s, which is suspect: %s. Rows may be missing", c.Label, c.Suspect)
	}
	return ""
}

// DamageWarning says what is known against the backup, and against the WAL that is replayed until a time. Zero means all WAL.
func (c Candidate) DamageWarning(until time.Time) string {
	period := c.LaterDamage
	endsBeforeDamage := !until.IsZero() && until.Unix() <= period.Since
	if period.Cause == "" || endsBeforeDamage {
		return c.SuspectWarning()
	}
	when := "at an unknown time"
	if period.Since > 0 {
		when = "at some time after " + message.Time(time.Unix(period.Since, 0))
	}
	laterDamage := fmt.Sprintf("%s lost pages or commits %s. What it then wrote as the primary can remove rows "+
		"from this restore too: compare with an earlier state (pgha help damaged-data)", period.Source, when)
	return message.JoinWarnings(c.SuspectWarning(), laterDamage)
}
