package databases

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgprogress"
	"pgha/internal/pg/postgres"
)

// walNeedWarnRatio is the share of max_slot_wal_keep_size from which the primary warns.
const walNeedWarnRatio = 0.5

// walShortage describes the members that may run out of WAL. The zero value means none.
type walShortage struct {
	members []string
	warning error
}

// keepWALForCopies looks after the slots of the members that are on their way to streaming. It returns all other slots.
func (m *Manager) keepWALForCopies(ctx context.Context, p postgres.Probe, slots []postgres.Slot) (others []postgres.Slot, s walShortage) {
	members := m.n.World().Members
	for _, slot := range slots {
		i := slices.IndexFunc(members, func(member cluster.Member) bool { return patroni.SlotName(member.Name) == slot.Name })
		servesCopy := i >= 0 && p.Kind == postgres.Primary && m.isCatchingUp(members[i].Name, p)
		if !servesCopy {
			others = append(others, slot)
		} else if warning := m.keepWALFor(ctx, members[i]); warning != nil {
			s.members = append(s.members, members[i].Name)
			s.warning = errors.Join(s.warning, warning)
		}
	}
	return others, s
}

// isCatchingUp reports whether a member copies the primary, replays the WAL of its copy, or fetches the WAL since then.
func (m *Manager) isCatchingUp(name string, p postgres.Probe) bool {
	work := m.n.Peers.RecentReports()[name].Postgres.Work.Kind
	return work == pgprogress.Transfer || work == pgprogress.Recovery ||
		slices.ContainsFunc(p.Replicas, func(r postgres.Replica) bool { return r.Name == name && r.State == "catchup" })
}

// keepWALFor advances the slot of a member with its copy, and returns the result of [walNeedError].
func (m *Manager) keepWALFor(ctx context.Context, member cluster.Member) error {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	var need postgres.WALNeed
	err := m.n.ReadLocalPostgres(ctx, func(conn *pgx.Conn) (err error) {
		slot := patroni.SlotName(member.Name)
		need, err = postgres.ReadWALNeed(ctx, conn, slot, member.Addr)
		return errors.Join(err, postgres.AdvanceSlotWithCopy(ctx, conn, slot, member.Addr))
	})
	if err != nil { // Patroni may be using the slot; the next sample tries again
		m.n.Log.Info("cannot maintain the slot of a copy", "node", member.Name, "err", err)
	}
	return walNeedError(member.Name, need)
}

// walNeedError warns before the primary deletes WAL that a member needs. The text is constant, so that a command prints it once.
// The remedy is not pgha config set, because a reinit holds the cluster lock.
func walNeedError(name string, need postgres.WALNeed) error {
	if need.Limit <= 0 || float64(need.Bytes) < walNeedWarnRatio*float64(need.Limit) {
		return nil
	}
	return fmt.Errorf("%s may run out of WAL and need a rebuild, because it is behind by over half of the %s that the primary keeps: "+
		`write less or, if the primary's disk has room, run pgha psql -c "ALTER SYSTEM SET max_slot_wal_keep_size = '%dMB'" -c "SELECT pg_reload_conf()"`,
		name, config.FormatBytes(uint64(need.Limit)), 2*need.Limit>>20)
}
