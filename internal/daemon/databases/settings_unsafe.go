package databases

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/internal/pg/sqladmin"
)

func resetSystemCommand(node, name string) string {
	return fmt.Sprintf(`pgha psql --node %s -c "ALTER SYSTEM RESET %s" -c "SELECT pg_reload_conf()"`, node, name)
}

// undoCommand returns the command that removes a server setting from the place where it was made.
func undoCommand(s postgres.Setting, system []postgres.Setting, node string, parameters []patroni.Parameter) string {
	i := slices.IndexFunc(parameters, func(p patroni.Parameter) bool { return strings.EqualFold(p.Name, s.Name) })
	switch {
	case slices.ContainsFunc(system, func(o postgres.Setting) bool { return o.Name == s.Name && (o.InAutoConf || !o.PendingRestart) }):
		return resetSystemCommand(node, s.Name)
	case s.PendingRestart:
		return "pgha restart " + node
	case i >= 0 && parameters[i].Origin == patroni.OriginCluster:
		return "pgha config unset " + config.ParameterPrefix + s.Name
	case i >= 0 && parameters[i].Origin == patroni.OriginNode:
		return fmt.Sprintf("pgha config unset --node %s %s", node, config.ParameterPrefix+s.Name)
	}
	return "pgha reload " + node
}

// unsafeSettings returns the harmful settings in found. parameters are the values that pgha configures on the node. It is pure.
func unsafeSettings(found postgres.EffectiveSettings, node string, async, primary bool, parameters []patroni.Parameter) []api.Danger {
	var out []api.Danger
	for _, s := range found.Server {
		harm, commits := patroni.DurabilityRisk(s.Name, s.Value, async)
		if harm == "" {
			continue
		}
		d := api.Danger{Name: s.Name, Value: s.Value, Harm: harm, Commits: commits}
		d.Command = undoCommand(s, found.AlterSystem, node, parameters)
		out = append(out, d)
	}
	for _, s := range found.AlterSystem {
		if !s.InAutoConf || slices.ContainsFunc(out, func(d api.Danger) bool { return d.Name == s.Name }) {
			continue
		}
		harm, _ := patroni.DurabilityRisk(s.Name, s.Value, async)
		if harm != "" {
			harm = "after the next reload or restart, " + harm
		} else if reason, ok := patroni.AlterSystemRestriction(s.Name); ok && !patroni.IsAutoReverted(s.Name) &&
			!slices.ContainsFunc(parameters,
				func(p patroni.Parameter) bool { return strings.EqualFold(p.Name, s.Name) && p.Value == s.Value }) {
			harm = "ALTER SYSTEM overrides pgha's value, and " + reason
		}
		if harm != "" {
			out = append(out, api.Danger{Name: s.Name, Value: s.Value, Harm: harm, Command: resetSystemCommand(node, s.Name)})
		}
	}
	if !primary {
		return out // role and database settings are replicated; the primary reports them
	}
	var overrides []api.Danger
	for _, s := range found.Scoped {
		harm, commits := patroni.DurabilityRisk(s.Name, s.Value, async)
		if harm == "" {
			continue
		}
		scope, alter := settingScope(s.Role, s.Database)
		overrides = append(overrides, api.Danger{Name: s.Name, Value: s.Value, Whose: scope, Harm: harm, Commits: commits,
			Command: "pgha psql -c " + remedy.Quote(alter+" RESET "+s.Name)})
	}
	out = append(out, summarizeOverrides(overrides, "roles and databases", `pgha psql -c '\drds'`)...)
	if async {
		return out // a subscription acknowledges only changes on the primary's disk
	}
	return append(out, summarizeOverrides(unsafeSubscriptions(found.Subscriptions), "subscriptions",
		`pgha psql -c "SELECT datname, subname, subsynccommit FROM pg_subscription JOIN pg_database d ON d.oid = subdbid"`)...)
}

// unsafeSubscriptions returns the subscriptions whose commits do not wait for a second node.
func unsafeSubscriptions(subscriptions []postgres.Subscription) []api.Danger {
	var out []api.Danger
	for _, s := range subscriptions {
		const name = "synchronous_commit"
		if harm, _ := patroni.DurabilityRisk(name, s.SynchronousCommit, false); harm == "" {
			continue
		}
		out = append(out, api.Danger{Name: name, Value: s.SynchronousCommit,
			Whose: fmt.Sprintf("subscription %s in database %s", s.Name, s.Database), Commits: true,
			Harm: "changes are acknowledged to the publisher before a second node has them, and are lost after the loss of the primary",
			Command: sqladmin.PsqlCommand(s.Database,
				"ALTER SUBSCRIPTION "+pgx.Identifier{s.Name}.Sanitize()+" SET (synchronous_commit = on)")})
	}
	return out
}

// summarizeOverrides keeps the first overrides and replaces the rest with a count and a command that lists all. An application
// may have thousands of roles with the same setting.
func summarizeOverrides(overrides []api.Danger, noun, command string) []api.Danger {
	if len(overrides) <= maxListedOverrides {
		return overrides
	}
	slices.SortStableFunc(overrides, func(a, b api.Danger) int { return boolInt(b.Commits) - boolInt(a.Commits) })
	more := overrides[maxListedOverrides]
	more.Value, more.Whose, more.Command = "…", fmt.Sprintf("%d more %s", len(overrides)-maxListedOverrides, noun), command
	return append(overrides[:maxListedOverrides:maxListedOverrides], more)
}

// settingScope describes the scope of a role or database setting ("" for all roles), and returns the start of the ALTER statement
// that changes it.
func settingScope(role, database string) (scope, alter string) {
	quote := func(s string) string { return pgx.Identifier{s}.Sanitize() }
	switch {
	case role == "" && database == "":
		return "", "ALTER ROLE ALL"
	case role == "":
		return "database " + database, "ALTER DATABASE " + quote(database)
	case database == "":
		return "role " + role, "ALTER ROLE " + quote(role)
	}
	return fmt.Sprintf("role %s in database %s", role, database), fmt.Sprintf("ALTER ROLE %s IN DATABASE %s", quote(role), quote(database))
}
