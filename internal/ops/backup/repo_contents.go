package backup

import (
	"cmp"
	"context"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/pg/pgbackrest"
)

// repoContents are the backups of one repository and the state of its WAL archive.
type repoContents struct {
	backups    []pgbackrest.Backup
	contiguous []pgbackrest.Backup // the backups after the last closed gap
	gaps       []pgbackrest.Gap    // after the last full backup
}

// readContents searches the WAL archive for gaps. After an error, only the last full backup and its successors count as contiguous.
func (m *Manager) readContents(ctx context.Context, engine Engine, repo int, backups []pgbackrest.Backup) (c repoContents, err error) {
	c.backups, c.contiguous = backups, backups
	if archive, ok := engine.(archiveLister); ok {
		c.gaps, c.contiguous, err = findGaps(ctx, usableArchive{archive, m}, repo, backups, segmentSize(m.n.Config.Postgres.DataDir))
		if err != nil {
			c.contiguous = sinceLastFull(backups)
		}
	}
	return c, err
}

// buildStatus extends summarize with page checksum errors and a period in which every time is restorable.
func (m *Manager) buildStatus(ctx context.Context, engine Engine, v storedSettings, c repoContents) api.Backups {
	c.backups = m.markSuspects(c.backups)
	out := summarize(v, c.backups, c.gaps, m.scheduleJitter(), correctedNow(m.n))
	if out.Last != nil && out.Last.Damaged {
		out.Damaged = []api.Backup{m.describe(ctx, engine, c.backups[len(c.backups)-1])}
	}
	out.From = summarize(v, c.contiguous, nil, 0, correctedNow(m.n)).From
	if out.From.IsZero() {
		out.LastFull = nil // any full backup since the last gap is misdated, so another is due
		return out
	}
	dated := slices.DeleteFunc(slices.Clone(c.contiguous), func(b pgbackrest.Backup) bool { return isFuture(b.Stop, correctedNow(m.n)) })
	from, pending := m.tablespaceLimits(ctx, engine, dated)
	out.From, out.NewTablespace = slices.MaxFunc([]time.Time{out.From, from}, time.Time.Compare), pending.UTC()
	summarizeSuspects(&out, c.backups)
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
