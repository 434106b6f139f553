package dbimport

import (
	"context"
	"regexp"
	"slices"
)

const installLocales = "run apt-get install locales-all on both data nodes, then pgha restart --rolling"

// hasLocale reports whether the primary's PostgreSQL can use a locale of the operating system.
func (j *job) hasLocale(ctx context.Context, name string) bool {
	return execute(ctx, j.control, "SELECT set_config('lc_time', "+literal(name)+", true)") == nil
}

// missingLocales returns those of the names that the primary's PostgreSQL cannot use.
func (j *job) missingLocales(ctx context.Context, names []string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return j.hasLocale(ctx, name) })
}

// databaseLocalesSQL lists the locales of the source database itself.
const databaseLocalesSQL = "SELECT DISTINCT unnest(ARRAY[datcollate, datctype]) FROM pg_database WHERE oid = " + thisDatabase

// collationLocalesSQL lists the operating system's locales (provider c) that the source's collations need. A collation counts if it
// is outside pg_catalog, or if a user's object depends on it. initdb assigns only OIDs below 16384.
const collationLocalesSQL = `
SELECT DISTINCT unnest(ARRAY[collcollate, collctype]::text[])
FROM pg_collation
WHERE collprovider = 'c'
  AND (collnamespace <> 'pg_catalog'::regnamespace
       OR oid IN (SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_catalog.pg_collation'::regclass AND objid >= 16384))`

var utf8LocalePattern = regexp.MustCompile(`(?i)\.utf-?8`)

// checkLocales records an obstacle for the locales that the import needs and the primary lacks, and checks the locale that the
// operator has chosen with --locale, if any.
func (j *job) checkLocales(ctx context.Context, c *inspection) {
	isChosen := j.Locale != ""
	databaseLocales := []string{j.Locale}
	if !isChosen {
		databaseLocales = c.query(ctx, j.src, databaseLocalesSQL)
	}
	if missing := j.missingLocales(ctx, databaseLocales); len(missing) > 0 {
		c.stop("the primary lacks the locale %s: "+installLocales+
			". If Linux has no locale of that name, choose one with --locale, such as en_US.UTF-8", missing)
	}
	collationLocales := c.query(ctx, j.src, collationLocalesSQL)
	if missing := j.missingLocales(ctx, collationLocales); len(missing) > 0 {
		c.stop("the primary lacks the locale %s, which a collation uses: "+installLocales, missing)
	}
	if !isChosen {
		return
	}
	encoding := j.src.PgConn().ParameterStatus("server_encoding")
	if utf8LocalePattern.MatchString(j.Locale) && encoding != "UTF8" {
		c.stop("a UTF-8 locale does not fit the source's encoding %s: choose a locale for that encoding, or --locale C", []string{encoding})
	}
	c.note("the database gets the locale %s, so text may sort differently than on the source", []string{j.Locale})
}
