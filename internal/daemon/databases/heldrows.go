package databases

import (
	"context"
	"errors"
	"time"

	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

const (
	heldRowsEvery = time.Minute
	// heldRowsFor is for how long a replica may be away until the rows that its queries
	// needed are released: a restart costs nobody his query.
	heldRowsFor = 5 * time.Minute
)

// ReleaseRows has a primary remove rows again that replicas need which are away.
func (d *Databases) ReleaseRows(ctx context.Context) error {
	since := map[string]time.Time{}
	for node.WaitTick(ctx, heldRowsEvery) {
		if !d.host.Owns() || d.host.Watcher.Latest().Kind != postgres.Primary {
			clear(since)
			continue
		}
		if err := d.releaseRows(ctx, since, time.Now()); err != nil && ctx.Err() == nil {
			d.n.Log.Warn("rows may be held for a replica that is away", "err", err)
		}
	}
	return nil
}

// releaseRows releases what has been held for long enough. since says for each slot when
// it was seen first.
func (d *Databases) releaseRows(ctx context.Context, since map[string]time.Time, now time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, heldRowsEvery)
	defer cancel()
	conn, err := d.n.ConnectLocalPostgres(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	holders, err := postgres.RowHolders(ctx, conn)
	if err != nil {
		return err
	}
	held := map[string]bool{}
	var errs []error
	for _, h := range holders {
		held[h.Slot] = true
		if since[h.Slot].IsZero() {
			since[h.Slot] = now
		}
		if now.Sub(since[h.Slot]) < heldRowsFor {
			continue
		}
		cfg, err := postgres.AsSuperuser(d.n.Paths.PostgresSocket(), d.n.Config.Ports.Postgres)
		if err != nil {
			return err
		}
		cfg.User = patroni.ReplicationUser
		if err := postgres.ReleaseRows(ctx, &cfg.Config, h); err != nil {
			errs = append(errs, err)
			continue
		}
		d.n.Log.Info("rows released that a replica held which is away", "slot", h.Slot)
	}
	for slot := range since {
		if !held[slot] {
			delete(since, slot)
		}
	}
	return errors.Join(errs...)
}
