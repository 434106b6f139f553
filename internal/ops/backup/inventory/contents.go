package inventory

import (
	"cmp"
	"context"
	"slices"
	"time"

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
	contiguous []pgbackrest.Backup // the backups after the last closed gap
	Gaps       []pgbackrest.Gap    // after the last full backup
}

// ReadContents searches the WAL archive for gaps. After an error, only the last full backup and its successors count as contiguous.
func (inv *Inventory) ReadContents(ctx context.Context, engine repository.Engine, repo int, backups []pgbackrest.Backup) (c Contents, err error) {
	c.backups, c.contiguous = backups, backups
	if archive, ok := engine.(repository.ArchiveLister); ok {
		c.Gaps, c.contiguous, err = FindGaps(ctx, usableArchive{archive, inv}, repo, backups, archiving.SegmentSize(inv.n.Config.Postgres.DataDir))
		if err != nil {
			c.contiguous = repository.SinceLastFull(backups)
		}
	}
	return c, err
}

// BuildStatus extends summarize with page checksum errors and a period in which every time is restorable.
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
	dated := slices.DeleteFunc(slices.Clone(c.contiguous), func(b pgbackrest.Backup) bool { return dates.IsFuture(b.Stop, dates.Now(inv.n)) })
	from, pending := inv.tablespaceLimits(ctx, engine, dated)
	out.From, out.NewTablespace = slices.MaxFunc([]time.Time{out.From, from}, time.Time.Compare), pending.UTC()
	summarizeSuspects(&out, c.backups)
	out.Limit = out.NewTablespace
	for _, g := range c.Gaps {
		out.Limit = dates.Earliest(out.Limit, cmp.Or(g.After, out.From))
	}
	return out
}
