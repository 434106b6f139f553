package databases

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/schedule"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

const (
	xminCheckInterval = time.Minute
	// xminReleaseDelay is how long a replica may be disconnected before the rows that its queries needed are released. The delay
	// keeps a restart from canceling queries.
	xminReleaseDelay = 5 * time.Minute
)

// xminJob lets the primary vacuum dead rows that the slots of disconnected replicas hold back. It also runs on replicas,
// whose feedback passes on what their own slots hold.
func (m *Manager) xminJob() schedule.Job {
	firstSeen := map[string]time.Time{}
	run := func(ctx context.Context) error {
		// This is not in While, or each late probe would restart the delay.
		if !m.holdsLeaseAsPrimary() && m.deps.Watcher.Latest().Kind != postgres.Recovery {
			clear(firstSeen)
			return nil
		}
		return m.releaseStaleXmins(ctx, firstSeen, time.Now())
	}
	return schedule.Job{Name: "release rows", NoBackoff: true, Every: xminCheckInterval, WaitFirst: true, Run: run}
}

// releaseStaleXmins releases the xmin of slots that have held it for xminReleaseDelay. firstSeen is keyed by slot name.
func (m *Manager) releaseStaleXmins(ctx context.Context, firstSeen map[string]time.Time, now time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, xminCheckInterval)
	defer cancel()
	var holders []postgres.XminSlot
	err := m.n.ReadLocalPostgres(ctx, func(conn *pgx.Conn) (err error) {
		holders, err = postgres.InactiveXminSlots(ctx, conn)
		return err
	})
	if err != nil {
		return err
	}
	held := map[string]bool{}
	var errs []error
	for _, h := range holders {
		held[h.Slot] = true
		if firstSeen[h.Slot].IsZero() {
			firstSeen[h.Slot] = now
		}
		if now.Sub(firstSeen[h.Slot]) < xminReleaseDelay {
			continue
		}
		cfg, err := postgres.SuperuserConfig(m.n.Paths.PostgresSocket(), m.n.Config.Ports.Postgres)
		if err != nil {
			return err
		}
		cfg.User = patroni.ReplicationUser
		if err := postgres.ClearSlotXmin(ctx, &cfg.Config, h); err != nil {
			errs = append(errs, err)
			continue
		}
		m.n.Log.Info("released the xmin of a disconnected replica", "slot", h.Slot)
	}
	for slot := range firstSeen {
		if !held[slot] {
			delete(firstSeen, slot)
		}
	}
	return errors.Join(errs...)
}
