package doctor

import (
	"pgha/api"
	"pgha/internal/pg/postgres"
)

func withMissingDependency(kind postgres.DependencyKind, fails string) func(*Observation, *Facts, *Facts) {
	return func(_ *Observation, _, n2 *Facts) {
		l := api.Lack{Kind: kind, What: "thing x", Text: "what fails", Mend: "apt install y", Fails: fails}
		n2.Pgha.Report.Lacks = []api.Lack{l}
		n2.Pgha.Report.Problems = []string{l.What + ": what fails: apt install y"}
	}
}

var dependencyCases = []checkCase{
	{"locales", "missing", withMissingDependency(postgres.DependencyLocale, "cannot open x"),
		Critical, "thing x: what fails", "apt install y"},
	{"extensions", "missing", withMissingDependency(postgres.DependencyLibrary, "has no x"), Critical, "thing x", "apt install y"},
	{"extensions", "no dictionary", withMissingDependency(postgres.DependencyDictionary, "has no x"), Critical, "thing x", "apt install y"},
	{"extensions", "not used", withMissingDependency(postgres.DependencyExtension, ""), Warning, "thing x", "apt install y"},
	{"collations", "old", withMissingDependency(postgres.DependencyCollationVersion, ""), Warning, "thing x", "apt install y"},
	{"openable", "broken", withMissingDependency(postgres.DependencyAccess, "cannot open x"), Critical, "thing x", "apt install y"},
}
