package databases

import (
	"regexp"
	"slices"

	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// tableSync fits PostgreSQL's names for the slots of a subscription's first copies.
var tableSync = regexp.MustCompile(`^pg_\d+_sync_\d+_\d+$`)

// slotPatch returns what to change in Patroni's configuration so that replicas have
// copies of the logical slots that clients made on the primary, and of no others. It
// is nil when nothing must. before and now are the primary's slots at two looks: one
// that is gone again by the second is not worth a copy, for which a replica is
// restarted.
func slotPatch(config map[string]any, before, now []postgres.Slot) map[string]any {
	declared, _ := config["slots"].(map[string]any)
	patch := map[string]any{}
	for _, s := range now {
		if !ofClient(s) || !slices.ContainsFunc(before, func(b postgres.Slot) bool { return b.Name == s.Name }) {
			continue
		}
		have, known := declared[s.Name].(map[string]any)
		if !known || have[patroni.SlotBy] == patroni.SlotByClient && (have["database"] != s.Database || have["plugin"] != s.Plugin) {
			patch[s.Name] = map[string]any{"type": "logical", "database": s.Database, "plugin": s.Plugin, patroni.SlotBy: patroni.SlotByClient}
		}
	}
	for name, v := range declared {
		if slot, _ := v.(map[string]any); slot[patroni.SlotBy] == patroni.SlotByClient && !slices.ContainsFunc(now, func(s postgres.Slot) bool { return s.Name == name && ofClient(s) }) {
			patch[name] = nil
		}
	}
	if len(patch) == 0 {
		return nil
	}
	return map[string]any{"slots": patch}
}

// ofClient says whether a slot is to outlive the primary. Those with which a
// subscription copies a table are made anew with the copy.
func ofClient(s postgres.Slot) bool {
	return s.Logical() && !s.Temporary && !s.Lost && !tableSync.MatchString(s.Name)
}

// missingSlots names the logical slots in Patroni's configuration of which a replica,
// which has these, has no copy.
func missingSlots(config map[string]any, have []postgres.Slot) []string {
	declared, _ := config["slots"].(map[string]any)
	var missing []string
	for name, v := range declared {
		slot, _ := v.(map[string]any)
		if slot["type"] == "logical" && !slices.ContainsFunc(have, func(s postgres.Slot) bool { return s.Name == name && !s.Lost }) {
			missing = append(missing, name)
		}
	}
	slices.Sort(missing)
	return missing
}
