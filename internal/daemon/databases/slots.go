package databases

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// slotMuch is the part of PostgreSQL's disk from which on WAL that is kept for
// nobody is worth telling: it is half of what a slot may keep at most.
const slotMuch = 0.15

// spentSlots names the slots of members that PostgreSQL has given up, as the member was
// away for more WAL than a slot may keep. From PostgreSQL 16 on such a slot never holds
// anything again, not even for a new copy of the data, and Patroni leaves it because
// its configuration has it. Dropped, it is made anew. One that is in use stays: its
// standby streams, and finds a new one when it is back from its next absence.
func spentSlots(slots []postgres.Slot, members []cluster.Member) (names []string) {
	for _, s := range slots {
		ours := slices.ContainsFunc(members, func(m cluster.Member) bool {
			return m.Role == cluster.RoleData && patroni.SlotName(m.Name) == s.Name
		})
		if ours && !s.Logical() && s.Lost && !s.Active {
			names = append(names, s.Name)
		}
	}
	return names
}

// KeepSlots looks after the replication slots of the PostgreSQL that p is of. before are
// the slots of the look before this one.
func (d *Databases) KeepSlots(ctx context.Context, p postgres.Probe, before, now []postgres.Slot) {
	problem := idleSlots(d.n.Config.Name, now, p.DiskTotal, d.n.World().Members, p.Kind == postgres.Primary)
	if p.Kind == postgres.Primary {
		problem = errors.Join(problem, d.renewSlots(ctx, now))
	}
	d.n.ProblemContext(ctx, api.CodeReplicationSlots, problem)
	d.followSlots(ctx, before, now, p.Kind == postgres.Primary)
}

// renewSlots drops the primary's spent slots, so that Patroni makes them anew.
func (d *Databases) renewSlots(ctx context.Context, slots []postgres.Slot) error {
	members := d.n.World().Members
	names := spentSlots(slots, members)
	if len(names) == 0 || !d.host.Owns() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	conn, err := d.n.ConnectLocalPostgres(ctx)
	if err != nil {
		return fmt.Errorf("drop slots that were given up: %w", err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	dropped, err := postgres.DropSpent(ctx, conn, names)
	for _, m := range members {
		if slices.Contains(dropped, patroni.SlotName(m.Name)) {
			d.n.Event(api.EventRecovery, m.Name, api.ActorPgha, "it was away for more WAL than is kept for it; if it does not follow once it is back: pgha reinit %s", m.Name)
		}
	}
	return err
}

// idleSlots tells of replication slots from which nobody reads while they keep much
// WAL on a disk of so many bytes. On a replica nobody reads from logical ones: they are
// copies of the primary's.
func idleSlots(self string, slots []postgres.Slot, disk uint64, members []cluster.Member, primary bool) error {
	var errs []error
	for _, s := range slots {
		if s.Active || s.Logical() && !primary || disk == 0 || float64(s.Retained) < slotMuch*float64(disk) {
			continue
		}
		text := fmt.Sprintf("nobody reads from slot %s, which keeps %s of WAL", s.Name, config.FormatBytes(s.Retained))
		i := slices.IndexFunc(members, func(m cluster.Member) bool { return patroni.SlotName(m.Name) == s.Name })
		if i >= 0 {
			errs = append(errs, fmt.Errorf("%s: start %s, or if it is gone for good pgha member replace %s", text, members[i].Name, members[i].Name))
			continue
		}
		errs = append(errs, fmt.Errorf("%s: bring back who reads from it, or drop it: pgha psql --node %s -c \"SELECT pg_drop_replication_slot('%s')\"", text, self, s.Name))
	}
	return errors.Join(errs...)
}
