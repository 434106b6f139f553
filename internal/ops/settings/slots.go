package settings

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"pgha/api"
	"pgha/internal/pg/patroni"
)

// levelForSlots refuses a wal_level with which a node's PostgreSQL would not start,
// for it has logical slots. level is "" when it does not change.
func levelForSlots(node, level string, slots []string) error {
	if level == "" || level == "logical" || len(slots) == 0 {
		return nil
	}
	return fmt.Errorf("%s would not start with wal_level=%s, because it has the logical replication slot %s: end what reads from it, then pgha psql -c \"SELECT pg_drop_replication_slot('%s')\"",
		node, level, strings.Join(slots, ", "), slots[0])
}

// roomForKept refuses fewer slots or prepared transactions than a node has, with which
// its PostgreSQL would not start.
func roomForKept(node string, wanted map[string]string, s api.SettingsState) error {
	if most, err := strconv.Atoi(wanted["max_replication_slots"]); err == nil && most < s.Slots {
		return fmt.Errorf("%s would not start with max_replication_slots=%d, because it has %d replication slots: pgha psql --node %s -c \"SELECT slot_name, active FROM pg_replication_slots\" lists them", node, most, s.Slots, node)
	}
	if most, err := strconv.Atoi(wanted["max_prepared_transactions"]); err == nil && most < s.Prepared {
		return fmt.Errorf("%s would not start with max_prepared_transactions=%d, because it has %d: COMMIT PREPARED or ROLLBACK PREPARED what pgha psql -c \"SELECT gid, database FROM pg_prepared_xacts\" lists", node, most, s.Prepared)
	}
	return nil
}

// notLogical refuses a new physical slot by the name of a logical one that a node has:
// Patroni would drop that for it, with all that its reader has not read.
func notLogical(node string, before, next, logical []string) error {
	for _, slot := range next {
		if slices.Contains(logical, slot) && !slices.Contains(before, slot) {
			return fmt.Errorf("slot %s is a logical one on %s, which goes with the primary without a setting: choose another name for a physical slot", slot, node)
		}
	}
	return nil
}

// checkSlots refuses slots that have a member's name, and says what becomes of those
// that are taken out.
func (n *Settings) checkSlots(p *plan) error {
	for _, slot := range p.next.Slots {
		for _, m := range n.World().Members {
			if patroni.SlotName(m.Name) == slot {
				return fmt.Errorf("slot %s is that of the node %s: choose another name", slot, m.Name)
			}
		}
	}
	for _, slot := range p.before.Slots {
		if !slices.Contains(p.next.Slots, slot) {
			p.Warnings = append(p.Warnings, fmt.Sprintf("slot %s stays on the primary, and keeps WAL there, until it is dropped: pgha psql -c \"SELECT pg_drop_replication_slot('%s')\"", slot, slot))
		}
	}
	return nil
}
