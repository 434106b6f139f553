package doctor

import (
	"strings"
)

var durabilityChecks = []Check{
	{
		ID: "data-settings", Group: "PostgreSQL", Subject: "settings that endanger acknowledged commits or interfere with pgha",
		needs: []string{srcPgha}, dataOnly: true, causes: []string{checkPostgres},
		Impact: "The next failure can lose commits or corrupt data although replication works, or a pgha feature stops working.",
		Remedy: "Run the command shown: it resets the value where it was set. " +
			"A role that can afford to lose its last commits may keep its setting, but the cluster stays DEGRADED.",
		node: decideDataSettings,
	},
}

func decideDataSettings(_ *Observation, f *Facts) verdict {
	e := f.Pgha.Report.Postgres.Evidence
	if e == nil {
		return verdict{}
	}
	var vs []verdict
	for _, c := range e.UnsafeSettings() {
		v := render(c)
		if len(e.Dangers) > 1 { // each setting has its own remedy
			v.message += " (" + c.Remedy + ")"
			v.command = "run the command shown after each setting"
		}
		vs = append(vs, v)
	}
	if len(vs) > 0 {
		return combine(vs...)
	}
	var reverted []string
	for _, t := range e.TakenBack {
		reverted = append(reverted, t.String())
	}
	if len(reverted) == 0 {
		return verdict{}
	}
	return note(strings.Join(reverted, "; "), "pgha events")
}
