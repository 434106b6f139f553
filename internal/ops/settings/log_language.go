package settings

import (
	"pgha/internal/model/cluster"
	"pgha/internal/pg/postgres"
)

// logLanguageWarnings warns of a change to a language in which pgha cannot read the log.
func logLanguageWarnings(before, next cluster.Settings) []string {
	const name = "lc_messages"
	problem := postgres.LogLanguageProblem(next.Postgres[name])
	if problem == "" || before.Postgres[name] == next.Postgres[name] {
		return nil
	}
	return []string{problem}
}
