package doctor

import (
	"slices"
	"strings"

	"pgha/api"
)

// statusChecks repeat what status has decided, so that doctor cannot call a degraded cluster fine.
var statusChecks = []Check{
	{
		ID: api.ConditionReadOnly, Group: "PostgreSQL", Looks: "read-only defaults", needs: []string{srcPgha}, data: true,
		Why:  "Writes fail in every session that does not override default_transaction_read_only.",
		Mend: "Reset the setting where it was made. A single role or database may stay read-only.",
		node: func(_ *Observation, f *Facts) verdict {
			v, e := reported(f, api.ConditionReadOnly), f.Pgha.Report.Postgres.Evidence
			if v.severity != Fine || e == nil || len(e.ReadOnlyDatabases) == 0 {
				return v
			}
			return note("read-only databases: "+some(e.ReadOnlyDatabases), "if unintended: ALTER DATABASE NAME RESET default_transaction_read_only")
		},
	},
	{
		ID: api.ConditionCommitWait, Group: "PostgreSQL", Looks: "commits that wait for a replica", needs: []string{srcPgha}, data: true,
		Why:  "COMMIT does not return, and keeps its locks, until a synchronous replica confirms it.",
		Mend: "Bring the replica back or repair its network. With synchronous_commit=remote_apply, stalled replay also blocks commits.",
		node: func(_ *Observation, f *Facts) verdict { return reported(f, api.ConditionCommitWait) },
	},
	{
		ID: api.ConditionReplay, Group: "PostgreSQL", Looks: "that replicas replay WAL", needs: []string{srcPgha}, data: true,
		Why:  "Readers of the replica see old data, WAL accumulates on its disk, and a failover takes longer.",
		Mend: "End the blocking session, or resume a paused replay. max_standby_streaming_delay limits how long queries may block replay.",
		node: func(_ *Observation, f *Facts) verdict { return reported(f, api.ConditionReplay) },
	},
	{
		ID: "status", Group: "PostgreSQL", Looks: "that pgha status says HEALTHY",
		after: []string{
			checkMembers, checkSize, checkPostgres, checkChildren, checkPorts, "quorum", "sync", "paused", "version", "problems", "data-settings",
			api.ConditionReadOnly, api.ConditionCommitWait, api.ConditionReplay, api.ConditionWraparound, api.ConditionConnections,
		},
		Why:  "A degraded cluster needs attention, and may not survive the next fault.",
		Mend: "Follow the arrows in pgha status.",
		cluster: func(o *Observation) verdict {
			if o.Status.Health != api.Degraded { // the check of the primary reports worse states
				return verdict{}
			}
			return warn(strings.Join(append([]string{"the cluster is DEGRADED: " + o.Status.Verdict}, o.Status.ToDo...), "; "), "pgha status")
		},
	},
}

// reported returns the node's own condition of this kind as a verdict.
func reported(f *Facts, kind string) verdict {
	for _, c := range conditions(f.Pgha.Report) {
		switch {
		case c.Kind != kind:
		case c.BlocksWrites:
			return critical(c.Text, c.Remedy)
		default:
			return warn(c.Text, c.Remedy)
		}
	}
	return verdict{}
}

func conditions(r api.Report) []api.Condition {
	if r.Postgres.Evidence == nil {
		return nil
	}
	return r.Postgres.Evidence.Conditions
}

// decideProblems shows every problem of a node, except those that the report also has in structured form for another check.
func decideProblems(r api.Report) verdict {
	var vs []verdict
	for _, p := range r.Problems {
		isLack := func(l api.Lack) bool { return p == l.What+": "+l.Text+": "+l.Mend }
		isCondition := func(c api.Condition) bool { return p == c.String() }
		if !r.Postgres.Evidence.Tells(p) && !slices.ContainsFunc(r.Lacks, isLack) && !slices.ContainsFunc(conditions(r), isCondition) {
			vs = append(vs, warn(p, "pgha logs").on())
		}
	}
	return all(vs...)
}
