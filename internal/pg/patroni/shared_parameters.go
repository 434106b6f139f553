package patroni

import (
	"fmt"
	"strconv"
)

// sharedKey is the section of Patroni's config key in which pgha records the values that it has set. Patroni ignores unknown keys.
const sharedKey = "pgha"

// SharedPatch returns the patch of the config key that applies the operator's shared parameters: {"postgresql": parameters,
// "pgha": records}, or nil. It touches only parameters configured through pgha, and only when they change. A value later set
// outside pgha stays ([SharedParameters] reports it as foreign). Unsetting a parameter restores its previous value. Several nodes
// may apply the patch concurrently.
func SharedPatch(current map[string]any, want map[string]string) map[string]any {
	parameters, records := map[string]any{}, map[string]any{}
	have, recorded := currentParameters(current), currentRecords(current)
	for name, value := range want {
		if !IsShared(name) {
			continue
		}
		record, ok := recorded[name]
		if ok && record.applied == value {
			continue
		}
		if !ok {
			record.previous = have[name] // nil when absent
		}
		parameters[name] = value
		entry := map[string]any{"set": value}
		if record.previous != nil {
			entry["was"] = record.previous
		}
		records[name] = entry
	}
	for name, record := range recorded {
		if _, ok := want[name]; ok {
			continue
		}
		records[name] = nil
		if formatValue(have[name]) == record.applied {
			parameters[name] = record.previous
		}
	}
	if len(records) == 0 {
		return nil
	}
	patch := map[string]any{sharedKey: map[string]any{"parameters": records}}
	if len(parameters) > 0 {
		patch["postgresql"] = map[string]any{"parameters": parameters}
	}
	return patch
}

// expectedShared returns the values that [SharedPatch] records. In the node's file, they tell the launcher's module pgha_reload whether
// both that file and the config key have received a change.
func (c Config) expectedShared() map[string]any {
	values := map[string]any{}
	for name, value := range c.Postgres {
		if IsShared(name) {
			values[name] = value
		}
	}
	return values
}

// PatchedDynamic returns a copy of config, the config key's value, with DynamicPatch applied.
func PatchedDynamic(config map[string]any, c Config) map[string]any {
	out := deepCopy(config)
	applyPatch(out, DynamicPatch(config, c))
	return out
}

func deepCopy(m map[string]any) map[string]any {
	out := make(map[string]any, len(m))
	for k, v := range m {
		if sub, ok := v.(map[string]any); ok {
			v = deepCopy(sub)
		}
		out[k] = v
	}
	return out
}

// applyPatch patches m as Patroni does: nil deletes a key.
func applyPatch(m, patch map[string]any) {
	for k, v := range patch {
		if v == nil {
			delete(m, k)
			continue
		}
		sub, ok := v.(map[string]any)
		have, isMap := m[k].(map[string]any)
		if ok && isMap {
			applyPatch(have, sub)
			continue
		}
		m[k] = v
	}
}

// formatValue formats a value of the config key. Numbers decoded from JSON are float64.
func formatValue(v any) string {
	if f, ok := v.(float64); ok {
		return strconv.FormatFloat(f, 'f', -1, 64)
	}
	return fmt.Sprint(v)
}

type sharedRecord struct {
	applied  string // the value that pgha set
	previous any    // the value before that; nil if unset
}

func currentParameters(config map[string]any) map[string]any {
	pg, _ := config["postgresql"].(map[string]any)
	p, _ := pg["parameters"].(map[string]any)
	return p
}

func currentRecords(config map[string]any) map[string]sharedRecord {
	section, _ := config[sharedKey].(map[string]any)
	p, _ := section["parameters"].(map[string]any)
	out := map[string]sharedRecord{}
	for name, v := range p {
		if m, ok := v.(map[string]any); ok {
			out[name] = sharedRecord{applied: formatValue(m["set"]), previous: m["was"]}
		}
	}
	return out
}

func recordedSizing(config map[string]any) map[string]any {
	section, _ := config[sharedKey].(map[string]any)
	sized, _ := section["sized"].(map[string]any)
	return sized
}

// RecordSizing adds to patch a record of the shared values that were sized for this host. They keep their value on other hosts and
// after a resize, where they would otherwise look foreign.
func RecordSizing(patch, current map[string]any, c Config) map[string]any {
	for _, name := range []string{"max_connections", "max_worker_processes", "wal_keep_size"} {
		if value := c.sharedSizing()[name]; recordedSizing(current)[name] == nil && currentParameters(current)[name] == value {
			merge(patch, map[string]any{sharedKey: map[string]any{"sized": map[string]any{name: value}}})
		}
	}
	return patch
}

// SharedParameters returns the parameters in Patroni's config key that take effect: all shared parameters, and any others not
// overridden in the node's file. foreign marks values that were set outside pgha.
func SharedParameters(config map[string]any, c Config) (values map[string]string, foreign map[string]bool) {
	values, foreign = map[string]string{}, map[string]bool{}
	local, recorded, sized := c.localParameters(), currentRecords(config), c.sharedSizing()
	for name, v := range currentParameters(config) {
		if _, ok := local[name]; ok || c.Restricted && !isTunable(name, v) {
			continue
		}
		values[name] = formatValue(v)
		record, ok := recorded[name]
		isSized := formatValue(sized[name]) == values[name] || recordedSizing(config)[name] == values[name]
		foreign[name] = ok && record.applied != values[name] || !ok && !isSized
		if name == "wal_level" && !ok { // replica in clusters of an earlier version
			foreign[name] = false
		}
	}
	return values, foreign
}
