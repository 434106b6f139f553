package settings

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"pgha/api"
	"pgha/internal/pg/patroni"
)

// checkWALLevel refuses a wal_level at which a node with logical slots would not start. level is "" if unchanged.
func checkWALLevel(node, level string, slots []string) error {
	if level == "" || level == "logical" || len(slots) == 0 {
		return nil
	}
	return fmt.Errorf("%s would not start with wal_level=%s, because it has the logical replication slot %s: stop its consumer, "+
		"which loses its position, then pgha psql -c \"SELECT pg_drop_replication_slot('%s')\"",
		node, level, strings.Join(slots, ", "), slots[0])
}

// checkCapacity refuses limits below a node's number of slots or prepared transactions, because PostgreSQL would not start.
func checkCapacity(node string, wanted map[string]string, s api.SettingsState) error {
	if limit, err := strconv.Atoi(wanted["max_replication_slots"]); err == nil && limit < s.Slots {
		return fmt.Errorf("%s would not start with max_replication_slots=%d, because it has %d replication slots: pgha psql --node %s -c \"SELECT slot_name, active FROM pg_replication_slots\" lists them", node, limit, s.Slots, node)
	}
	if limit, err := strconv.Atoi(wanted["max_prepared_transactions"]); err == nil && limit < s.Prepared {
		return fmt.Errorf("%s would not start with max_prepared_transactions=%d, because it has %d: COMMIT PREPARED or ROLLBACK PREPARED what pgha psql -c \"SELECT gid, database FROM pg_prepared_xacts\" lists", node, limit, s.Prepared)
	}
	return nil
}

// checkLogicalSlotConflict refuses a new physical slot named like an existing logical slot. Patroni would drop the logical slot,
// and its unconsumed changes would be lost.
func checkLogicalSlotConflict(node string, before, next, logical []string) error {
	for _, slot := range next {
		if slices.Contains(logical, slot) && !slices.Contains(before, slot) {
			return fmt.Errorf("slot %s is a logical slot on %s, which follows the primary automatically: "+
				"choose another name for a physical slot", slot, node)
		}
	}
	return nil
}

// checkSlots refuses slots named like a member, and warns that slots removed from the settings are not dropped.
func (m *Manager) checkSlots(p *plan) error {
	for _, slot := range p.next.Slots {
		for _, member := range m.n.World().Members {
			if patroni.SlotName(member.Name) == slot {
				return fmt.Errorf("slot %s belongs to the node %s: choose another name", slot, member.Name)
			}
		}
	}
	for _, slot := range p.before.Slots {
		if !slices.Contains(p.next.Slots, slot) {
			p.Warnings = append(p.Warnings,
				fmt.Sprintf("slot %s stays on the primary, and keeps WAL there, until it is dropped: pgha psql -c \"SELECT pg_drop_replication_slot('%s')\"", slot, slot))
		}
	}
	return nil
}
