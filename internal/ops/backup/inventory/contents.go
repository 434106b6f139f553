package inventory

import (
	"cmp"
	"context"
	"slices"

	"pgha/api"
	"pgha/internal/ops/backup/archiving"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// Contents are the backups of one repository and the state of its WAL archive.
type Contents struct {
	backups    []pgbackrest.Backup
	contiguous []pgbackrest.Backup // the backups from which the WAL is complete, apart from Gaps
	Gaps       []pgbackrest.Gap    // after the last full backup
}

// ReadContents searches the WAL archive for gaps. After an error, only the last full backup and its successors count as contiguous.
func (inv *Inventory) ReadContents(
	ctx context.Context, engine repository.Engine, repo int, backups []pgbackrest.Backup,
) (c Contents, err error) {
	c.backups, c.contiguous = backups, backups
	if lister, ok := engine.(repository.ArchiveLister); ok {
		segmentSize := archiving.SegmentSize(inv.n.Config.Postgres.DataDir)
		c.Gaps, c.contiguous, err = FindGaps(ctx, usableArchive{lister: lister, inventory: inv}, repo, backups, segmentSize)
		if err != nil {
			c.contiguous = repository.SinceLastFull(backups)
		}
	}
	return c, err
}

// BuildStatus extends [Summarize] with page checksum errors, and narrows the recovery window, which runs from the status's From to its
// Limit, to a period in which every time is restorable.
func (inv *Inventory) BuildStatus(ctx context.Context, engine repository.Engine, v settings.Stored, c Contents) api.Backups {
	c.backups = inv.MarkSuspects(c.backups)
	out := Summarize(v, c.backups, c.Gaps, inv.settings.ScheduleJitter(), dates.Now(inv.n))
	if out.Last != nil && out.Last.Damaged {
		out.Damaged = []api.Backup{inv.Describe(ctx, engine, c.backups[len(c.backups)-1])}
	}
	out.From = Summarize(v, c.contiguous, nil, 0, dates.Now(inv.n)).From
	if out.From.IsZero() {
		out.LastFull = nil // any full backup since the last gap is misdated, so another is due
		return out
	}
	isMisdated := func(b pgbackrest.Backup) bool { return dates.IsFuture(b.Stop, dates.Now(inv.n)) }
	from, pending := inv.tablespaceLimits(ctx, engine, slices.DeleteFunc(slices.Clone(c.contiguous), isMisdated))
	if from.After(out.From) {
		out.From = from
	}
	out.NewTablespace = pending.UTC()
	summarizeSuspects(&out, c.backups)
	out.Limit = out.NewTablespace
	for _, gap := range c.Gaps {
		out.Limit = dates.Earliest(out.Limit, cmp.Or(gap.After, out.From))
	}
	return out
}
