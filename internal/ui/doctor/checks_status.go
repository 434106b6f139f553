package doctor

import (
	"cmp"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/pg/patroni"
)

const checkNextStart = "next-start"

// statusChecks show the decisions of status, so that doctor cannot report a degraded cluster as healthy.
var statusChecks = []Check{
	applicationCheck, hostEventsCheck,
	notifyCheck, bypassCheck,
	{
		ID: checkNextStart, Group: "PostgreSQL", Subject: "what the next start or rebuild needs", needs: []string{srcPgha},
		Impact: "The node runs now, but would stay down after a restart, or cannot be copied to a new replica.",
		Remedy: "pgha doctor --fix on that node repairs modes and owners. Correct other files as the finding says.",
		node: func(_ *Observation, f *Facts) verdict {
			return render(f.Pgha.Report.ActiveConditions().With(api.CodeStartBlocked, api.CodeTimelineHistory)...).onNode()
		},
	},
	{
		ID: "read-only", Group: "PostgreSQL", Subject: "read-only defaults", needs: []string{srcPgha}, dataOnly: true,
		Impact: "Writes fail in every session that does not override default_transaction_read_only.",
		Remedy: "Reset the parameter where it was set. A single role or database may stay read-only.",
		node: func(o *Observation, f *Facts) verdict {
			v, e := fromReport(api.CodeReadOnly)(o, f), f.Pgha.Report.Postgres.Evidence
			if v.severity != OK || e == nil || len(e.ReadOnlyDatabases) == 0 {
				return v
			}
			return note("read-only databases: "+joinTruncated(e.ReadOnlyDatabases),
				"if unintended: ALTER DATABASE NAME RESET default_transaction_read_only")
		},
	},
	{
		ID: "commit-wait", Group: "PostgreSQL", Subject: "commits that wait for a replica", needs: []string{srcPgha}, dataOnly: true,
		Impact: "COMMIT does not return, and keeps its locks, until a synchronous replica acknowledges it.",
		Remedy: "Bring the replica back or repair its network. With synchronous_commit=remote_apply, stalled replay also blocks commits.",
		node:   fromReport(api.CodeCommitWait),
	},
	{
		ID: "replay", Group: "PostgreSQL", Subject: "that replicas replay WAL", needs: []string{srcPgha}, dataOnly: true,
		Impact: "Readers of the replica see old data, WAL accumulates on its disk, and a failover takes longer.",
		Remedy: "Terminate the blocking session, or resume a paused replay. " +
			"max_standby_streaming_delay limits how long queries may block replay.",
		node: fromReport(api.CodeReplayStalled, api.CodeReplayBehind),
	},
	{
		ID: "invalid-databases", Group: "PostgreSQL", Subject: "databases whose drop was interrupted",
		Impact:  "Such a database accepts no session, takes space, and keeps its users from being dropped.",
		Remedy:  "Drop it again with pgha db drop.",
		cluster: fromStatus(api.CodeDatabaseInvalid),
	},
	{
		ID: "floating-ip", Group: "PostgreSQL", Subject: "the floating IP address", needs: []string{srcPgha}, dataOnly: true,
		Impact: "Clients of the floating address cannot connect, now or after a failover.",
		Remedy: "Keep a site's data nodes in the address's network, remove the address from other hosts, and repair a failing link or hook.",
		node:   fromReport(api.CodeFloatingAddress),
	},
	{
		ID: "status", Group: "PostgreSQL", Subject: "other reasons why pgha status says DEGRADED",
		causes: append(checksOfCodes(), checkMembers, checkSize, checkProcesses, "quorum", "problems"),
		Impact: "A degraded cluster needs attention, and may not survive the next fault.",
		Remedy: "Follow the lines marked -> in pgha status.",
		cluster: func(o *Observation) verdict {
			if o.Status.Health != api.Degraded || hasOnlyFindings(o.Status) { // other checks report worse states, and the findings
				return verdict{}
			}
			v := warn(strings.Join(append([]string{"the cluster is DEGRADED: " + o.Status.Verdict}, o.Status.ToDo...), "; "), "pgha status")
			v.severity = max(v.severity, render(o.Status.ActiveConditions()...).severity)
			return v
		},
	},
}

// render turns conditions into one verdict. An unknown severity, as from a newer version, counts as a warning.
func render(conditions ...api.Condition) verdict {
	severities := map[api.Severity]Severity{api.SeverityNote: Note, api.SeverityCritical: Critical}
	var vs []verdict
	for _, c := range conditions {
		vs = append(vs, verdict{severity: cmp.Or(severities[c.Severity], Warning), message: c.Message, command: c.Remedy})
	}
	return combine(vs...)
}

// fromStatus returns a cluster check that shows the conditions with these codes.
func fromStatus(codes ...api.Code) func(*Observation) verdict {
	return func(o *Observation) verdict {
		found := o.Status.ActiveConditions().With(codes...)
		v := render(slices.CompactFunc(slices.Clone(found), func(a, b api.Condition) bool { return a.Message == b.Message })...)
		if slices.ContainsFunc(found, func(c api.Condition) bool { return len(c.Code.Info().Alerts) > 0 }) {
			v.severity = max(v.severity, Warning) // a note with an alert warns before the cluster is degraded
		}
		return v
	}
}

// fromReport returns a node check that shows the node's own conditions with these codes.
func fromReport(codes ...api.Code) func(*Observation, *Facts) verdict {
	return func(_ *Observation, f *Facts) verdict {
		return render(f.Pgha.Report.ActiveConditions().With(codes...)...)
	}
}

// conditionsOf returns what the status says about a node. Unlike the node's report, it has the findings and their acknowledgements.
func (o *Observation) conditionsOf(f *Facts, codes ...api.Code) api.Conditions {
	return o.Status.Conditions.With(codes...).On(f.Node)
}

// checksOfCodes returns the IDs of the checks that the rows of the condition codes name. A finding explains no fault.
func checksOfCodes() (ids []string) {
	for _, info := range api.Codes() {
		if info.Check != "" && info.Class != api.ClassApplication {
			ids = append(ids, info.Check)
		}
	}
	return ids
}

// decideProblems shows every condition of a node that has no check of its own.
func decideProblems(r api.Report) verdict {
	var vs []verdict
	for _, c := range r.ActiveConditions() {
		if c.Code.Info().Check == "" {
			vs = append(vs, verdict{severity: render(c).severity, message: c.String(), command: "pgha logs"}.onNode())
		}
	}
	return combine(vs...)
}

var hostEventsCheck = Check{
	ID: "host-events", Group: "PostgreSQL", Subject: "Azure's maintenance notices", needs: []string{srcPgha},
	Impact: "Azure pauses a VM for some seconds during host maintenance. Without a notice, a pause of the primary can cause a failover.",
	Remedy: "Set host_events=azure on Azure, and let every node reach the metadata service without a proxy.",
	node: func(_ *Observation, f *Facts) verdict {
		switch source := f.Pgha.HostEvents; {
		case source.Error != "":
			return warn("cannot read Azure's Scheduled Events: "+source.Error, "pgha help host-events")
		case source.OnAzure && f.Pgha.Settings.HostEvents == "":
			return note("this host is an Azure VM, and pgha does not read its maintenance notices", "pgha config set host_events=azure")
		}
		return verdict{}
	},
}

var bypassCheck = Check{
	ID: "bypass", Group: "PostgreSQL", Subject: "that clients of the primary bypass HAProxy", needs: []string{srcPgha}, dataOnly: true,
	Impact: "Each query that passes HAProxy takes longer, and PostgreSQL sees a node's address instead of the client's.",
	Remedy: "Run pgha config set bypass=on, which closes no session.",
	node: func(_ *Observation, f *Facts) verdict {
		s := f.Pgha.Settings
		switch {
		case !s.Bypass:
			return note("every query passes HAProxy", "pgha config set bypass=on")
		case len(s.HBA) > 0 && len(patroni.NetworksWithRulesOf(f.Pgha.Config.Address, s.HBA, s.ClientNets)) == 0:
			return note("every query passes HAProxy, because a rule in hba names the data nodes' addresses", "use the address all in that rule")
		}
		return verdict{}
	},
}

var notifyCheck = Check{
	ID: "notifications", Group: "PostgreSQL", Subject: "that notifications are delivered", needs: []string{srcPgha}, dataOnly: true,
	Impact: "Without notifications or other monitoring, a failover or a failed backup goes unnoticed until the next fault.",
	Remedy: "Add a target with pgha notify add, and let every data node reach it.",
	node: func(_ *Observation, f *Facts) verdict {
		state := f.Pgha.Notify
		switch {
		case state == nil: // an older version
			return verdict{}
		case state.Error != "":
			return warn("the notification targets cannot be read or saved: "+state.Error, "pgha help notifications")
		case len(state.Targets) == 0: // a warning would change the exit status for clusters that Prometheus monitors
			return note("no notification target is set, so failures send no message", "pgha help notifications")
		}
		var failures []verdict
		for _, t := range state.Targets {
			if t.Error != "" {
				failures = append(failures, warn("the last delivery to "+t.Name+" failed: "+t.Error, "pgha notify test"))
			}
		}
		return combine(failures...)
	},
}
