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

// collationLocalesSQL lists the operating system's locales that the source's own collations and its objects use.
const collationLocalesSQL = `SELECT DISTINCT unnest(ARRAY[collcollate, collctype]::text[]) FROM pg_collation c WHERE collprovider = 'c'
	AND (collnamespace <> 'pg_catalog'::regnamespace OR oid IN (SELECT refobjid FROM pg_depend WHERE refclassid = c.tableoid AND objid >= 16384))`

var utf8LocalePattern = regexp.MustCompile(`(?i)\.utf-?8`)

func (j *job) checkLocales(ctx context.Context, c *inspection) {
	present := func(name string) bool { return j.hasLocale(ctx, name) }
	locales := []string{j.Locale}
	if j.Locale == "" {
		locales = c.query(ctx, j.src, "SELECT DISTINCT unnest(ARRAY[datcollate, datctype]) FROM pg_database WHERE oid = "+thisDatabase)
	}
	c.stop("the primary lacks the locale %s: "+installLocales+
		". If Linux has no locale of that name, choose one with --locale, such as en_US.UTF-8",
		slices.DeleteFunc(locales, present))
	c.stop("the primary lacks the locale %s, which a collation uses: "+installLocales,
		slices.DeleteFunc(c.query(ctx, j.src, collationLocalesSQL), present))
	if encoding := j.src.PgConn().ParameterStatus("server_encoding"); utf8LocalePattern.MatchString(j.Locale) && encoding != "UTF8" {
		c.stop("a UTF-8 locale does not fit the source's encoding %s: choose a locale for that encoding, or --locale C", []string{encoding})
	}
	if j.Locale != "" {
		c.note("the database gets the locale %s, so text may sort differently than on the source", []string{j.Locale})
	}
}
