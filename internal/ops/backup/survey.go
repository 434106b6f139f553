package backup

import (
	"cmp"
	"context"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/pg/pgbackrest"
)

// contents are the backups of one repository and the state of its WAL archive.
type contents struct {
	backups  []pgbackrest.Backup
	unbroken []pgbackrest.Backup // the backups after the last closed gap
	gaps     []pgbackrest.Gap    // after the last full backup
}

// readContents searches the WAL archive for gaps. After an error, only the last full backup and its successors count as unbroken.
func (b *Backups) readContents(ctx context.Context, engine Engine, repo int, backups []pgbackrest.Backup) (c contents, err error) {
	c.backups, c.unbroken = backups, backups
	if archive, ok := engine.(archive); ok {
		if c.gaps, c.unbroken, err = missing(ctx, archive, repo, backups, segmentSize(b.n.Config.Postgres.DataDir)); err != nil {
			c.unbroken = after(backups)
		}
	}
	return c, err
}

// survey is the summary for status, with page checksum errors and a period in which every time is restorable.
func (b *Backups) survey(ctx context.Context, engine Engine, v stored, c contents) api.Backups {
	out := summary(v, c.backups, c.gaps, b.lateBy(), time.Now())
	if out.Last != nil && out.Last.Damaged {
		out.Damaged = []api.Backup{b.describe(ctx, engine, c.backups[len(c.backups)-1])}
	}
	if out.From = summary(v, c.unbroken, nil, 0, time.Now()).From; out.From.IsZero() {
		return out
	}
	from, pending := b.tablespaceLimits(ctx, engine, c.unbroken)
	out.From, out.NewTablespace = slices.MaxFunc([]time.Time{out.From, from}, time.Time.Compare), pending.UTC()
	out.Limit = out.NewTablespace
	for _, g := range c.gaps {
		out.Limit = earliest(out.Limit, cmp.Or(g.After, out.From))
	}
	return out
}

// earliest returns the earlier time, or b if a is zero.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}
