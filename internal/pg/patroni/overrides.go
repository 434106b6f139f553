package patroni

// overrideKeys are keys under "postgresql" with which Patroni after 4.1 overrides a node's local configuration, such as pg_hba.conf.
var overrideKeys = []string{"pg_hba_primary", "pg_hba_replica", "parameters_primary"}

// raceBackoffKey makes Patroni after 4.1 delay a failover.
const raceBackoffKey = "primary_race_backoff"

// overridesPatch removes these keys if they were set outside pgha.
func overridesPatch(current map[string]any) map[string]any {
	patch, section := map[string]any{}, map[string]any{}
	have, _ := current["postgresql"].(map[string]any)
	for _, key := range overrideKeys {
		if _, ok := have[key]; ok {
			section[key] = nil
		}
	}
	if len(section) > 0 {
		patch["postgresql"] = section
	}
	if _, ok := current[raceBackoffKey]; ok {
		patch[raceBackoffKey] = nil
	}
	return patch
}
