package databases

import (
	"fmt"
	"strings"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/pg/collation"
	"pgha/internal/pg/postgres"
)

// describeCollationMismatch describes the impact of a recorded collation version that differs from the host's. Only the primary
// reports a harmless mismatch.
func describeCollationMismatch(dep postgres.Dependency, replica bool) (l api.Lack, report bool) {
	library := collation.Glibc
	if dep.ICU {
		library = collation.ICU
	}
	dbNames := formatDatabases(dep.Databases)
	l = api.Lack{Kind: dep.Kind, What: "order of " + dep.Name}
	l.Text = fmt.Sprintf("%s was sorted by %s %s, and this host has %s: ", dbNames, library, dep.Want, dep.Have)
	changed := collation.Compare(library, dep.Name, dep.Want, dep.Have)
	harmless := changed == collation.Same || !dep.Sorted
	switch {
	case !dep.Sorted:
		l.Text += "no index depends on the collation; only the recorded version is old"
	case changed == collation.Same:
		l.Text += "the collation is unchanged; only the recorded version is old"
	case changed == collation.Changed:
		l.Text += "the collation has changed, so indexes miss rows here and allow duplicates"
		l.Fails = fmt.Sprintf("sorts %s differently from %s, whose indexes would miss rows", dep.Name, dbNames)
	default:
		l.Text += "the collation may have changed; if so, indexes miss rows here"
	}
	l.Mend = collationRemedy(dep.Databases, !harmless)
	if replica {
		l.Mend = "upgrade both data nodes to the same OS release, then: " + l.Mend
	}
	return l, !replica || !harmless
}

// collationRemedy returns the commands that reindex the databases if needed and refresh their collation versions.
func collationRemedy(databases []string, reindex bool) string {
	const command = "pgha collation reindex"
	if !reindex {
		return "pgha collation refresh" // safe for all databases: it hides no real mismatch
	}
	if len(databases) > maxListedDatabases {
		return command
	}
	var commands []string
	for _, d := range databases {
		commands = append(commands, command+" "+remedy.Quote(d))
	}
	return strings.Join(commands, "; ")
}
