package patroni

import (
	"fmt"
	"slices"
)

// MaxLagOnFailover is how far behind, in bytes, a replica may be and still be
// promoted when replication is asynchronous.
const MaxLagOnFailover = mib

// maxLagWithArchiving replaces MaxLagOnFailover while WAL is archived. Each archive_timeout advances the WAL position by up to
// one 16 MB segment at once. A replica that has not received this padding lacks no commit, but would never be promoted if the
// primary failed at that moment.
const maxLagWithArchiving = 32 * mib

// BootstrapDynamic is the dynamic configuration of a new cluster. Patroni
// writes it at its own bootstrap; for an adopted data directory it has to be
// written before Patroni starts.
func BootstrapDynamic(c Config) map[string]any { return bootstrapDCS(c) }

// DesiredDynamic returns the settings that pgha enforces in Patroni's config key: safety depends on some, and the slots follow
// the member list. The rest of the key belongs to the operator.
func DesiredDynamic(c Config) map[string]any {
	t := c.timers()
	// A slot for each member, so that it outlives the member's key: otherwise the
	// primary drops it with the key and recycles WAL that the member needs on
	// its return. Patroni itself leaves out the slot of the node it runs on.
	slots := map[string]any{}
	for _, name := range c.Slots {
		slots[name] = map[string]any{"type": "physical", SlotOriginKey: slotOriginSetting}
	}
	for _, m := range c.Members {
		slots[SlotName(m.Name)] = map[string]any{"type": "physical"}
	}
	return map[string]any{
		"ttl":                     t.ttl,
		"loop_wait":               t.loopWait,
		"retry_timeout":           t.retryTimeout,
		"check_timeline":          true,
		"synchronous_mode":        !c.Async,
		"synchronous_mode_strict": false,
		"failsafe_mode":           false,
		"slots":                   slots,
		"postgresql": map[string]any{
			"use_pg_rewind": true,
			"use_slots":     true,
			// The launcher allows this only after a restore. Otherwise it moves the data aside.
			"remove_data_directory_on_rewind_failure": true,
		},
	}
}

// DynamicPatch returns the patch that brings current, the config key's value, in line with DesiredDynamic. It is empty if no
// change is needed. It deletes the slots of the nodes in removed and slots dropped from the settings; unknown slots belong to the
// operator.
func DynamicPatch(current map[string]any, c Config, removed ...string) map[string]any {
	patch := diff(current, DesiredDynamic(c))
	merge(patch, SharedPatch(current, c.Postgres))
	merge(patch, overridesPatch(current))
	merge(patch, lagPatch(current, c))
	merge(patch, strictPatch(current, c.Strict))
	slots, _ := current["slots"].(map[string]any)
	for name := range slots {
		if slotOrigin(slots, name) == slotOriginSetting && !slices.Contains(c.Slots, name) {
			removed = append(slices.Clone(removed), name)
		}
	}
	for _, name := range removed {
		slot := SlotName(name)
		isMember := slices.ContainsFunc(c.Members, func(m Member) bool { return SlotName(m.Name) == slot })
		if _, ok := slots[slot]; !ok || isMember {
			continue
		}
		sub, ok := patch["slots"].(map[string]any)
		if !ok {
			sub = map[string]any{}
			patch["slots"] = sub
		}
		sub[slot] = nil
	}
	return patch
}

// lagPatch raises the lag limit of asynchronous replicas while WAL is archived. A value other than pgha's two was set by the
// operator and is kept.
func lagPatch(current map[string]any, c Config) map[string]any {
	want := MaxLagOnFailover
	if c.Async && c.Archive != "" {
		want = maxLagWithArchiving
	}
	have, _ := current["maximum_lag_on_failover"].(float64)
	if have != MaxLagOnFailover && have != maxLagWithArchiving || int(have) == want {
		return nil
	}
	return map[string]any{"maximum_lag_on_failover": want}
}

// diff returns the part of want that have lacks.
func diff(have, want map[string]any) map[string]any {
	out := map[string]any{}
	for k, w := range want {
		if wm, ok := w.(map[string]any); ok {
			hm, _ := have[k].(map[string]any)
			if sub := diff(hm, wm); len(sub) > 0 {
				out[k] = sub
			}
			continue
		}
		// Numbers come back from JSON as float64.
		if h, ok := have[k]; !ok || fmt.Sprint(h) != fmt.Sprint(w) {
			out[k] = w
		}
	}
	return out
}

// merge recursively merges its second argument into its first.
func merge(to, from map[string]any) {
	for k, v := range from {
		sub, ok := v.(map[string]any)
		have, isMap := to[k].(map[string]any)
		if ok && isMap {
			merge(have, sub)
			continue
		}
		to[k] = v
	}
}

// bootstrapDCS returns the config key's initial value, which is applied only once.
func bootstrapDCS(c Config) map[string]any {
	dcs := DesiredDynamic(c)
	dcs["maximum_lag_on_failover"] = mib
	dcs["primary_start_timeout"] = 30
	dcs["postgresql"].(map[string]any)["parameters"] = c.sharedSizing()
	merge(dcs, strictPatch(dcs, c.Strict))
	// Apply the shared parameters as a patch, which also records their previous values.
	if patch := SharedPatch(dcs, c.Postgres); patch != nil {
		merge(dcs, patch)
	}
	return dcs
}
