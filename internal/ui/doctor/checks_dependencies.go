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
		Impact: "A database cannot be opened on a host that lacks its locale, so it would be unavailable after a failover.",
		Remedy: "Generate the locale on that host with the command in the finding. PostgreSQL reads the locales at startup: " +
			"pgha restart NODE.",
		node: missingDependencies(postgres.DependencyLocale, postgres.DependencyCollation),
	},
	{
		ID: "extensions", Group: "PostgreSQL", Subject: "that each data node has the libraries, extensions and dictionaries that databases use",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "Functions fail without their library, text search fails without its dictionary, " +
			"and a missing preloaded library prevents all sessions.",
		Remedy: "Install the same packages on all data nodes. The finding names the missing package, as installed on the other host.",
		node: missingDependencies(postgres.DependencyLibrary, postgres.DependencySessionPreload,
			postgres.DependencySharedPreload, postgres.DependencyExtension, postgres.DependencyDictionary),
	},
	{
		ID: "collations", Group: "PostgreSQL", Subject: "that collation versions match those that the indexes were built with",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "Another OS release may sort text differently: indexes then miss rows, and unique indexes accept duplicates.",
		Remedy: "pgha collation shows the details; pgha collation reindex rebuilds the indexes online. To verify an index: " +
			"CREATE EXTENSION amcheck; SELECT bt_index_check('INDEX', true) in pgha psql.",
		node: missingDependencies(postgres.DependencyCollationVersion),
	},
	{
		ID: "openable", Group: "PostgreSQL", Subject: "that each data node can open every database",
		needs: []string{srcPgha}, dataOnly: true,
		Impact: "A database that a node cannot open is unavailable after a failover to that node.",
		Remedy: "pgha logs postgres on that node shows the details. A replica can be rebuilt: pgha reinit NODE.",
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
