package databases

import (
	"slices"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

const readOnlySetting = "default_transaction_read_only"

// readOnlyDatabases returns the application's databases that are read-only by their own setting.
func readOnlyDatabases(found postgres.EffectiveSettings, apps []string) []string {
	var names []string
	for _, s := range found.Scoped {
		if s.Name == readOnlySetting && patroni.IsOn(s.Value) && s.Role == "" && slices.Contains(apps, s.Database) {
			names = append(names, s.Database)
		}
	}
	return names
}

// readOnlyCondition reports a read-only default for the server, all roles or all of the application's databases.
// A single read-only role or database is normal, as for reports or an archive.
func readOnlyCondition(
	found postgres.EffectiveSettings, apps []string, node string, primary bool, set []patroni.Parameter,
) (api.Condition, bool) {
	condition := func(scope, remedy string) api.Condition {
		text := readOnlySetting + "=on makes " + scope + " read-only"
		if !primary {
			text += " even after a promotion"
		}
		c := api.CodeReadOnly.New(text, remedy).CriticalIf(primary)
		c.BlocksWrites = primary
		return c
	}
	reset := func(database string) string {
		_, alter := settingScope("", database)
		// The operator's session may be read-only too.
		return "pgha psql -c 'SET " + readOnlySetting + " = off' -c " + remedy.Quote(alter+" RESET "+readOnlySetting)
	}
	overridden := false
	for _, s := range found.Scoped {
		if s.Name == readOnlySetting && s.Role == "" && s.Database == "" {
			if overridden = true; patroni.IsOn(s.Value) {
				return condition("all roles", reset("")), primary // replicas have the same catalog
			}
		}
	}
	for _, s := range found.Server {
		if s.Name == readOnlySetting && patroni.IsOn(s.Value) && !overridden {
			return condition("the server", undoCommand(s, found.AlterSystem, node, set)), true
		}
	}
	if names := readOnlyDatabases(found, apps); primary && len(names) > 0 && len(names) == len(apps) {
		return condition("every application database", reset(names[0])), true
	}
	return api.Condition{}, false
}
