package dbimport

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
)

// resultSettings are the settings that change what queries return, or what functions compute from the same rows.
var resultSettings = []string{
	"array_nulls", "backslash_quote", "bytea_output", "datestyle", "default_text_search_config", "default_transaction_deferrable",
	"default_transaction_isolation", "extra_float_digits", "gin_fuzzy_search_limit", "intervalstyle", "lc_monetary", "lc_numeric", "lc_time",
	"quote_all_identifiers", "search_path", "standard_conforming_strings", "timezone", "timezone_abbreviations", "transform_null_equals",
	"xmlbinary", "xmloption",
}

// transferSettings make the loading sessions read values as the source's sessions write them. The other formats that the source
// writes are unambiguous under every setting.
var transferSettings = []setting{{"lc_monetary", "C"}, {"array_nulls", "on"}, {"xmloption", "content"}}

type setting struct{ Name, Value string }

var pathElementPattern = regexp.MustCompile(`"(?:[^"]|"")*"|[^,\s]+`)

// assignment returns the clause for ALTER. SET would read a quoted search path as one schema.
func (s setting) assignment() string {
	elements := pathElementPattern.FindAllString(s.Value, -1)
	if s.Name != "search_path" || len(elements) == 0 {
		return " SET " + ident(s.Name) + " = " + literal(s.Value)
	}
	for i, e := range elements {
		elements[i] = literal(strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(e, `"`), `"`), `""`, `"`))
	}
	return " SET search_path = " + strings.Join(elements, ", ")
}

// dependsOnHost reports whether a setting names files or tablespaces of the source.
func (s setting) dependsOnHost() bool {
	return strings.Contains(s.Name, "tablespace") || strings.HasSuffix(s.Name, "_libraries")
}

// withSettings defines setting: the defaults of the source's roles, and of its database and the roles in it.
const withSettings = `WITH setting AS (SELECT setrole, setdatabase, lower(split_part(c, '=', 1)) AS name, substr(c, strpos(c, '=') + 1) AS value
	FROM pg_db_role_setting, unnest(setconfig) c WHERE setdatabase IN (0, ` + thisDatabase + `)) `

// databaseSettings are the defaults that the new database needs to behave like the source.
type databaseSettings struct {
	own     []setting // of the source's database
	server  []setting // of the source's server or of all its roles, where this cluster differs
	unknown []string  // the server's values that defaults of the import's user hide
}

func (j *job) readSettings(ctx context.Context) (d databaseSettings, err error) {
	d.own, err = structs[setting](ctx, j.src, withSettings+"SELECT name, value FROM setting WHERE setrole = 0 AND setdatabase <> 0")
	if err != nil {
		return d, err
	}
	plain, err := j.Source.connectPlain(ctx)
	if err != nil {
		return d, err
	}
	defer disconnect(plain)
	// The session has the source's search path, so all names are qualified.
	there, err := structs[struct{ Name, Value, Source string }](ctx, plain, "SELECT name, setting, source FROM pg_catalog.pg_settings")
	if err != nil {
		return d, err
	}
	here, err := value[map[string]string](ctx, j.control, "SELECT json_object_agg(lower(name), setting) FROM "+pgsession.Configured)
	for _, s := range there {
		name := strings.ToLower(s.Name)
		switch {
		case !slices.Contains(resultSettings, name) || slices.ContainsFunc(d.own, func(o setting) bool { return o.Name == name }):
		case strings.HasSuffix(s.Source, "user"):
			d.unknown = append(d.unknown, name)
		case !isSameValue(name, s.Value, here[name]):
			d.server = append(d.server, setting{name, s.Value})
		}
	}
	return d, err
}

// equivalentValues are spellings that hosts use for the same default.
var equivalentValues = map[string]*regexp.Regexp{
	"timezone":    regexp.MustCompile(`^(Etc/)?(UTC|GMT)$`),
	"lc_monetary": cLocalePattern, "lc_numeric": cLocalePattern, "lc_time": cLocalePattern,
}

var cLocalePattern = regexp.MustCompile(`^(POSIX|C(\.UTF-8|\.utf8)?)$`)

func isSameValue(name, a, b string) bool {
	pattern := equivalentValues[name]
	return a == b || pattern != nil && pattern.MatchString(a) && pattern.MatchString(b)
}

// isAvailable reports whether the primary has the locale or time zone that a setting names.
func (j *job) isAvailable(ctx context.Context, s setting) bool {
	needsFiles := strings.HasPrefix(s.Name, "lc_") || strings.HasPrefix(s.Name, "timezone")
	return !needsFiles || execute(ctx, j.control, "SELECT set_config("+literal(s.Name)+", "+literal(s.Value)+", true)") == nil
}

// moneyScaleSQL returns the number of decimals that the stored integers of the type money have.
const moneyScaleSQL = "SELECT pg_catalog.scale(1::pg_catalog.money::pg_catalog.numeric)"

func (j *job) checkSettings(ctx context.Context, c *inspection) {
	if c.err != nil {
		return
	}
	var d databaseSettings
	d, c.err = j.readSettings(ctx)
	if c.err != nil {
		return
	}
	var taken, lacking []string
	for _, s := range slices.Concat(d.server, d.own) {
		text := s.Name + "=" + s.Value
		switch available := j.isAvailable(ctx, s); {
		case available && slices.Contains(d.server, s):
			taken = append(taken, text)
		case available:
		case s.Name == "timezone":
			c.stop("the primary lacks the source's %s: on both data nodes, run apt-get install tzdata-legacy", []string{text})
		case s.Name == "lc_monetary" && j.moneyWouldChange(ctx, c):
			c.stop("the primary lacks the locale of %s, without which money values have other decimals: "+installLocales, []string{text})
		default:
			lacking = append(lacking, text)
		}
	}
	if len(taken) > 0 {
		c.Notes = append(c.Notes, "the new database gets these defaults of the source's server: "+strings.Join(taken, "; "))
	}
	c.note("these defaults are left out, because the primary lacks their locales (%s). To keep them, first "+installLocales, lacking)
	c.note("the server's values of %s are unknown, because the source's user has its own: set them with ALTER DATABASE on the source", d.unknown)
}

// moneyWouldChange reports whether the source uses the type money, with other decimals than this cluster's default.
func (j *job) moneyWouldChange(ctx context.Context, c *inspection) bool {
	used := c.query(ctx, j.src, `SELECT 'money' FROM pg_attribute WHERE atttypid IN ('money'::regtype, 'money[]'::regtype) AND attrelid >= 16384
		UNION SELECT 'money' FROM pg_type WHERE typbasetype IN ('money'::regtype, 'money[]'::regtype)`)
	plain, err := j.Source.connectPlain(ctx)
	if err != nil {
		c.err = err
		return false
	}
	defer disconnect(plain)
	const asText = "SELECT (" + moneyScaleSQL + ")::pg_catalog.text"
	return len(used) > 0 && !slices.Equal(c.query(ctx, plain, asText), c.query(ctx, j.control, asText))
}

// applySetting runs ALTER with a setting in the open transaction, or reports why the setting is left out.
func (j *job) applySetting(ctx context.Context, tx pgx.Tx, target string, s setting) {
	if s.dependsOnHost() {
		j.note("the setting %s of %s is left out: it depends on the source's host", s.Name, target)
		return
	}
	err := pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return execute(ctx, tx.Conn(), "ALTER "+target+s.assignment()) })
	if err != nil {
		j.note("the setting %s of %s is left out: %v", s.Name, target, err)
	}
}

// prepareDatabase gives the empty database what its functions need to compute the same values as on the source: the host's
// collations, and the settings that change results. Others, such as timeouts, could disturb the copy and follow at the cutover.
func (j *job) prepareDatabase(ctx context.Context) error {
	d, err := j.readSettings(ctx)
	if err != nil {
		return err
	}
	var script []string
	j.Applied = nil
	for _, s := range slices.Concat(d.server, d.own) {
		isCustom := strings.Contains(s.Name, ".")
		if (slices.Contains(resultSettings, s.Name) || isCustom) && j.isAvailable(ctx, s) {
			j.Applied = append(j.Applied, s.Name)
			script = append(script, "ALTER DATABASE "+ident(j.Database)+s.assignment())
		}
	}
	// The subscription's workers have the defaults of its owner. pg_restore gets these settings as options.
	for _, s := range transferSettings {
		script = append(script, "ALTER ROLE CURRENT_USER IN DATABASE "+ident(j.Database)+s.assignment())
	}
	if err := execute(ctx, j.control, script...); err != nil {
		return err
	}
	if err := inOrder(ctx, j.save, j.openTarget); err != nil {
		return err
	}
	return execute(ctx, j.dst, "SELECT pg_import_system_collations('pg_catalog')") // template0 has only those of initdb's time
}

// endTransfer removes the transferSettings.
func (j *job) endTransfer(ctx context.Context) error {
	for _, s := range transferSettings {
		if err := j.alterDatabase(ctx, "ALTER ROLE CURRENT_USER IN DATABASE %I RESET "+s.Name); err != nil {
			return err
		}
	}
	return nil
}

// useDatabaseSettings replaces the transferSettings of the session j.dst with the defaults of the database or the cluster.
func (j *job) useDatabaseSettings(ctx context.Context) error {
	for _, s := range transferSettings {
		_, err := j.dst.Exec(ctx, withSettings+`SELECT set_config($1, coalesce((SELECT value FROM setting
			WHERE name = $1 AND setrole = 0 ORDER BY setdatabase DESC LIMIT 1), (SELECT boot_val FROM pg_settings WHERE name = $1)), false)`, s.Name)
		if err != nil {
			return err
		}
	}
	return nil
}

// copyExtensionPaths copies the search paths that the source has given to functions of extensions, which pg_dump omits.
func (j *job) copyExtensionPaths(ctx context.Context) error {
	all, err := structs[struct{ Function, Path string }](ctx, j.src, `SELECT p.oid::regprocedure::text,
		substr(c, length('search_path=') + 1)
		FROM pg_proc p JOIN pg_depend ON (classid, objid, deptype) = (p.tableoid, p.oid, 'e'), unnest(proconfig) c
		WHERE starts_with(c, 'search_path=') AND NOT prosecdef AND prokind = 'f'`)
	for _, f := range all {
		lacks, err := value[bool](ctx, j.dst,
			"SELECT EXISTS (SELECT FROM pg_proc WHERE oid = to_regprocedure($1) AND proconfig IS NULL)", f.Function)
		if lacks {
			err = execute(ctx, j.dst, "ALTER FUNCTION "+f.Function+setting{"search_path", f.Path}.assignment())
		}
		if err != nil && sqlState(err) != "42704" && sqlState(err) != "3F000" { // the types of a skipped extension are missing
			return err
		}
	}
	return err
}
