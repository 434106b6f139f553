package doctor

import (
	"strings"
)

var durabilityChecks = []Check{
	{
		ID: "data-settings", Group: "PostgreSQL", Subject: "settings that endanger acknowledged commits, or what pgha relies on",
		needs: []string{srcPgha}, dataOnly: true, causes: []string{checkPostgres},
		Impact: "Commits are lost or data is damaged by the next fault, though replication works, or a part of pgha does not find what it needs.",
		Remedy: "Run the command that is named: it takes the value back where it was made. A role that may lose its last commits keeps its setting at that price; the cluster stays DEGRADED for it.",
		node:   decideDataSettings,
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
			v.command = "run the command behind each"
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
