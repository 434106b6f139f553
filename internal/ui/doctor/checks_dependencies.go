package doctor

import (
	"slices"

	"pgha/internal/pg/postgres"
)

// dependencyChecks verify that every data node, primary or replica, has the dependencies of all databases.
var dependencyChecks = []Check{
	{
		ID: "locales", Group: "PostgreSQL", Subject: "that each data node has the locales of all databases",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "Nobody can open a database on a host that lacks its locale: after a failover it would be gone for its clients.",
		Remedy: "Make the locale on that host with the command that the finding names. PostgreSQL reads the list when it starts: pgha restart NODE.",
		node:   missingDependencies(postgres.DependencyLocale, postgres.DependencyCollation),
	},
	{
		ID: "extensions", Group: "PostgreSQL", Subject: "that each data node has the libraries, extensions and dictionaries that databases use",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "What is in a library fails on a host that does not have it, text search without its dictionary too, and without a preloaded library no session begins.",
		Remedy: "Install the same packages on all data nodes. The finding names the one that lacks, as the other host has it.",
		node: missingDependencies(postgres.DependencyLibrary, postgres.DependencySessionPreload,
			postgres.DependencySharedPreload, postgres.DependencyExtension, postgres.DependencyDictionary),
	},
	{
		ID: "collations", Group: "PostgreSQL", Subject: "that text is sorted as on the host that the indexes were made on",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "Another release of the operating system may sort text otherwise: then indexes miss rows, and unique ones let duplicates in.",
		Remedy: "pgha collation shows it; pgha collation reindex makes the indexes again while clients go on. Whether one is right: " +
			"CREATE EXTENSION amcheck; SELECT bt_index_check('INDEX', true) in pgha psql.",
		node: missingDependencies(postgres.DependencyCollationVersion),
	},
	{
		ID: "openable", Group: "PostgreSQL", Subject: "that each data node can open every database",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "A database that cannot be opened on the node that takes over is gone for its clients.",
		Remedy: "pgha logs postgres on that node says more. On a replica a new copy helps: pgha reinit NODE.",
		node:   missingDependencies(postgres.DependencyAccess, postgres.DependencyTablespace),
	},
}

// missingDependencies returns a node check for dependencies of these kinds.
func missingDependencies(kinds ...postgres.DependencyKind) func(*Observation, *Facts) verdict {
	return func(_ *Observation, f *Facts) verdict {
		var vs []verdict
		for _, l := range f.Pgha.Report.Lacks {
			if slices.Contains(kinds, l.Kind) {
				vs = append(vs, render(l.Condition()).onNode())
			}
		}
		return combine(vs...)
	}
}
