package patroni

// overrides are keys below "postgresql" with which Patroni after 4.1 puts aside what
// stands in a node's own file, as pg_hba.conf.
var overrides = []string{"pg_hba_primary", "pg_hba_replica", "parameters_primary"}

// raceBackoff has Patroni after 4.1 wait before it takes over.
const raceBackoff = "primary_race_backoff"

// overridesPatch takes back settings that somebody has made past pgha.
func overridesPatch(current map[string]any) map[string]any {
	patch, below := map[string]any{}, map[string]any{}
	have, _ := current["postgresql"].(map[string]any)
	for _, key := range overrides {
		if _, is := have[key]; is {
			below[key] = nil
		}
	}
	if len(below) > 0 {
		patch["postgresql"] = below
	}
	if _, is := current[raceBackoff]; is {
		patch[raceBackoff] = nil
	}
	return patch
}
