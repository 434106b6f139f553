package dbimport

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/node"
)

// providerExtensionPattern matches the extensions of managed services. It applies only to extensions that this cluster lacks.
var providerExtensionPattern = regexp.MustCompile(`^((rds|aws|aurora|apg|azure|google|pgms)_|cloudsql|alloydb|(azure|pgaadauth|pg_qs)$)`)

// maxReplicated keeps pg_dump's argument list, which names each replicated table, within the kernel's limit.
const maxReplicated = 10000

// inspection collects findings, and the first error.
type inspection struct {
	api.ImportCheck
	err error
}

func (i *inspection) query(ctx context.Context, conn *pgx.Conn, sql string, args ...any) (names []string) {
	if i.err == nil {
		names, i.err = column[string](ctx, conn, sql, args...)
	}
	return names
}

func (i *inspection) stop(message string, names []string) {
	if len(names) > 0 {
		i.Obstacles = append(i.Obstacles, fmt.Sprintf(message, list(names)))
	}
}

func (i *inspection) note(message string, names []string) {
	if len(names) > 0 {
		i.Notes = append(i.Notes, fmt.Sprintf(message, list(names)))
	}
}

func checkVersions(from, to int) error {
	if from > to {
		return refuse("the source runs PostgreSQL %d, which is newer than this cluster's %d: upgrade the cluster first", from, to)
	}
	return nil
}

// check changes neither server. It adds the provider's extensions to j.Skipped.
func (j *job) check(ctx context.Context) (api.ImportCheck, error) {
	c := inspection{ImportCheck: api.ImportCheck{Source: j.Source.String(), Obstacles: []string{}, Notes: []string{}}}
	if err := checkVersions(j.Source.major, majorOf(j.control)); err != nil {
		return c.ImportCheck, err
	}
	all, err := j.relations(ctx)
	if err != nil {
		return c.ImportCheck, fmt.Errorf("list the source's tables: %w", err)
	}
	c.Tables = len(namesOf(all, relation.userTable))
	c.err = j.src.QueryRow(ctx, `SELECT substring(current_setting('server_version'), '[\w.]+'), pg_database_size(current_database())`).
		Scan(&c.Version, &c.Bytes)
	j.checkLibpq(ctx, &c)
	j.checkCluster(ctx, &c)
	j.checkContents(ctx, &c, all)
	if !j.Offline {
		j.checkReplication(ctx, &c, all)
	}
	return c.ImportCheck, c.err
}

// checkLibpq connects as pg_dump and the subscription will. Unlike Go, libpq needs the root CA, and reads its file as the user postgres.
func (j *job) checkLibpq(ctx context.Context, c *inspection) {
	if j.Source.RootCert == "" {
		return
	}
	psql := program{name: "psql", env: []string{"PGPASSWORD=" + j.Source.Password}}
	if err := j.runProgram(ctx, psql, "--no-psqlrc", "--no-password", "--command=SELECT", "--dbname="+j.Source.conninfo()); err != nil {
		c.stop("PostgreSQL's programs cannot connect to the source (%s): the file of sslrootcert must have the self-signed root CA, "+
			"and the user postgres must be able to read it", []string{err.Error()})
	}
}

func (j *job) checkCluster(ctx context.Context, c *inspection) {
	c.stop("database %s already exists in this cluster: choose another name with --db",
		c.query(ctx, j.control, "SELECT datname FROM pg_database WHERE datname = $1 AND oid <> $2", j.Database, j.OID))
	space := diskuse.Measure(j.dataDir)
	if err := node.AdmitCopy(space, c.Bytes, diskuse.Roomy); err != nil && space.Total > 0 && j.OID == 0 {
		c.stop("the primary lacks disk space: %s", []string{err.Error()})
	}
	j.checkLocales(ctx, c)
	j.checkSettings(ctx, c)
	available := c.query(ctx, j.control, "SELECT name FROM pg_available_extensions")
	used := c.query(ctx, j.src, "SELECT extname FROM pg_extension ORDER BY 1")
	var missing, skipped []string
	for _, name := range used {
		switch absent := !slices.Contains(available, name); {
		case slices.Contains(j.Skipped, name), absent && providerExtensionPattern.MatchString(name):
			skipped = append(skipped, name)
		case absent:
			missing = append(missing, name)
		case name == "pg_cron":
			c.stop("pg_cron is not set up for database %s: preload it and set postgresql.cron.database_name, or add --skip-extension pg_cron",
				c.query(ctx, j.control, "SELECT $1::text EXCEPT SELECT setting FROM pg_settings WHERE name = 'cron.database_name'", j.Database))
			c.note("the jobs of %s keep the source's host, port and database name: review cron.job after the import", []string{name})
		}
	}
	c.stop("the source has no extension %s: correct --skip-extension",
		slices.DeleteFunc(slices.Clone(j.Skipped), func(name string) bool { return slices.Contains(used, name) }))
	j.Skipped = skipped
	c.stop("the primary lacks extensions (%s): install their packages on both data nodes, or add --skip-extension NAME", missing)
	c.note("these extensions are left out: %s", skipped)
	if c.err != nil {
		return
	}
	var plan rolePlan
	plan, c.err = j.planRoles(ctx)
	var locked []string
	for _, r := range plan.added {
		if r.Login && r.verifier == "" {
			locked = append(locked, r.Name)
		}
	}
	c.note("these roles arrive without a password (%s): set each with pgha user passwd NAME", locked)
	c.note("these roles exist in this cluster, keep their attributes and passwords, and receive the objects of their namesakes: %s",
		plan.existing)
	c.note("these roles belong to the source's provider or have reserved names, and get no login: %s", plan.leftOut)
	c.note("these roles arrive without SUPERUSER, CREATEROLE and REPLICATION: %s", plan.reduced)
}

// firstWithSafeRefresh is the first version of PostgreSQL in which REFRESH MATERIALIZED VIEW ignores the session's search path.
const firstWithSafeRefresh = 17

// pathFunctionsSQL finds the functions that run while rows are loaded or analyzed, have no search path of their own, and call a function
// or name a table or type outside pg_catalog without its schema. It reads their text, because it must not run them. With $1 it
// includes the functions of materialized views. It follows dependencies through views, operators, aggregates and SQL bodies.
const pathFunctionsSQL = `WITH RECURSIVE pathless AS (
	SELECT oid, proname, prosrc, prolang FROM pg_proc WHERE oid >= 16384 AND coalesce(array_to_string(proconfig, ' '), '') !~ 'search_path='
), candidate AS (
	SELECT p.oid, proname, lower(regexp_replace(prosrc, '--[^\n]*', '', 'g')) AS body FROM pathless p JOIN pg_language l ON l.oid = prolang
	WHERE lanname IN ('sql', 'plpgsql')
), edge AS (
	SELECT classid, objid, refclassid, refobjid FROM pg_depend WHERE deptype = 'n' AND (refclassid = 'pg_operator'::regclass
		OR refclassid = 'pg_proc'::regclass AND refobjid IN (SELECT oid FROM pathless))
	UNION ALL SELECT classid, objid, r.tableoid, r.oid FROM pg_depend JOIN pg_class v ON (refclassid, refobjid) = (v.tableoid, v.oid)
		JOIN pg_rewrite r ON ev_class = v.oid WHERE relkind = 'v' AND ev_type = '1'
), evaluated(class, id) AS (
	SELECT tableoid, oid FROM pg_constraint
	UNION SELECT tableoid, oid FROM pg_statistic_ext
	UNION SELECT tableoid, oid FROM pg_class WHERE relkind IN ('i', 'I', 'r', 'p')
	UNION SELECT a.tableoid, a.oid FROM pg_attrdef a JOIN pg_attribute ON (attrelid, attnum) = (adrelid, adnum) WHERE attgenerated <> ''
	UNION SELECT r.tableoid, r.oid FROM pg_rewrite r JOIN pg_class v ON v.oid = ev_class WHERE $1 AND relkind = 'm' AND relispopulated
	UNION SELECT refclassid, refobjid FROM evaluated JOIN edge ON (classid, objid) = (class, id)
), used AS (
	SELECT c.* FROM candidate c JOIN evaluated ON class = 'pg_proc'::regclass AND id = c.oid
	UNION SELECT c.* FROM used u JOIN candidate c ON strpos(u.body, '.' || c.proname || '(') > 0
)
SELECT DISTINCT u.oid::regprocedure::text FROM used u,
	regexp_matches(body, '(?<![\w."])([a-z_]\w*)\s*\(|\m(?:from|join)\s+([a-z_]\w*)\M(?!\s*[.(])|::\s*([a-z_]\w*)\M(?!\.)', 'g') m
WHERE (SELECT bool_and(pronamespace <> 'pg_catalog'::regnamespace) FROM pg_proc WHERE proname = m[1])
	OR (SELECT bool_and(relnamespace <> 'pg_catalog'::regnamespace) FROM pg_class WHERE relname = m[2])
	OR (SELECT bool_and(typnamespace <> 'pg_catalog'::regnamespace) FROM pg_type WHERE typname = m[3])`

func (j *job) checkContents(ctx context.Context, c *inspection, all []relation) {
	c.stop("the source's user cannot read %s: grant it the owners' roles",
		namesOf(all, func(r relation) bool { return !r.Readable && r.Extension == "" }))
	c.stop("row-level security hides rows of %s: give the source's user BYPASSRLS, or use the owner and NO FORCE ROW LEVEL SECURITY",
		namesOf(all, func(r relation) bool { return r.Filtered && r.userTable() }))
	c.stop("the source's user cannot read the large objects of %s: grant it these roles", c.query(ctx, j.src,
		`SELECT DISTINCT lomowner::regrole::text FROM pg_largeobject_metadata WHERE NOT pg_has_role(lomowner, 'USAGE') AND NOT EXISTS (
		SELECT FROM aclexplode(lomacl) WHERE privilege_type = 'SELECT' AND (grantee = 0 OR pg_has_role(grantee, 'USAGE')))`))
	c.stop("indexes, constraints, generated columns, statistics or materialized views use %s, which names objects without their schema. "+
		searchPathRemedy, c.query(ctx, j.src, pathFunctionsSQL, majorOf(j.control) >= firstWithSafeRefresh))
	c.stop("the source is a standby (%s): use its primary", c.query(ctx, j.src, "SELECT $1::text WHERE pg_is_in_recovery()", c.Source))
	c.note("the contents of these extension tables are left out: %s", namesOf(all, j.leftOut))
	c.note("the import cannot proceed while these prepared transactions are open: %s",
		c.query(ctx, j.src, "SELECT gid FROM pg_prepared_xacts"))
	c.note("these objects are left out: %s", c.query(ctx, j.src, `SELECT 'event trigger ' || evtname FROM pg_event_trigger e
		WHERE NOT EXISTS (SELECT FROM pg_depend WHERE classid = e.tableoid AND objid = e.oid AND deptype = 'e')
		UNION ALL SELECT 'subscription ' || subname FROM pg_subscription WHERE subdbid = `+thisDatabase))
	c.note("the user mappings of these foreign servers arrive without credentials: %s",
		c.query(ctx, j.src, "SELECT DISTINCT srvname FROM pg_user_mappings WHERE umoptions IS NULL"))
	c.note("these SECURITY DEFINER functions belong to postgres and will run as this cluster's superuser: %s", c.query(ctx, j.src,
		`SELECT p.oid::regproc::text FROM pg_proc p JOIN pg_roles r ON r.oid = proowner
		WHERE prosecdef AND rolname = 'postgres' AND NOT rolsuper`))
	c.note("unlogged tables lose their rows at every failover and switchover: %s",
		c.query(ctx, j.src, withRelations+"SELECT name FROM rel WHERE relkind = 'r' AND relpersistence = 'u'"))
}

// violatedChecks reads the tables with a NOT VALID check constraint, which the cluster enforces for every copied row.
func (j *job) violatedChecks(ctx context.Context, c *inspection, all []relation) (names []string) {
	for _, sql := range c.query(ctx, j.src, `SELECT format('SELECT %L FROM ONLY %s WHERE NOT (%s) LIMIT 1',
		format('%I on %s', conname, conrelid::regclass), conrelid::regclass, pg_get_expr(conbin, conrelid))
		FROM pg_constraint c WHERE contype = 'c' AND NOT convalidated AND to_jsonb(c)->>'conenforced' IS DISTINCT FROM 'false'
		AND conrelid::regclass::text = ANY ($1) AND NOT EXISTS (`+userCodeSQL+`)`,
		namesOf(all, func(r relation) bool { return r.userTable() && r.Readable && !r.Filtered })) {
		names = append(names, c.query(ctx, j.src, sql)...)
	}
	return names
}

// userCodeSQL finds the user-defined functions, operators and types of constraint c. They must not run as the source's user.
const userCodeSQL = `SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND refclassid <> 'pg_class'::regclass`

func (j *job) checkReplication(ctx context.Context, c *inspection, all []relation) {
	const orOffline = ", or add --offline"
	c.stop("the source has wal_level=%s: set it to logical (on RDS, rds.logical_replication=1)"+orOffline,
		c.query(ctx, j.src, "SELECT current_setting('wal_level') EXCEPT SELECT 'logical'"))
	c.stop("the source's user %s cannot replicate: give it REPLICATION (on RDS, the role rds_replication)"+orOffline, c.query(ctx, j.src,
		`SELECT rolname FROM pg_roles WHERE rolname = current_user
		AND (rolsuper OR rolreplication OR pg_has_role(to_regrole('rds_replication'), 'MEMBER')) IS NOT TRUE`))
	c.stop("the source's user %s cannot create a publication: grant it CREATE on the database"+orOffline,
		c.query(ctx, j.src, "SELECT current_user WHERE NOT has_database_privilege(current_database(), 'CREATE')"))
	c.stop("the source's user cannot publish %s: grant it the owners' roles"+orOffline,
		namesOf(all, func(r relation) bool { return r.Replicable && r.Readable && !r.Owned }))
	c.stop("the source needs three free replication slots and WAL senders: raise %s"+orOffline, c.query(ctx, j.src,
		`SELECT name FROM (SELECT 'max_replication_slots', count(*) FROM pg_replication_slots WHERE slot_name <> $1
		UNION ALL SELECT 'max_wal_senders', count(*) FROM pg_stat_replication) s(name, used)
		WHERE current_setting(name)::int < used + 3`, j.Name))
	c.stop("ALWAYS or REPLICA triggers on %s would fire again for copied rows: make them ordinary triggers"+orOffline,
		c.query(ctx, j.src, "SELECT DISTINCT tgrelid::regclass::text FROM pg_trigger WHERE tgenabled IN ('A', 'R')"))
	c.stop("replication cannot copy rows that violate a NOT VALID constraint (%s): correct the rows, drop the constraint"+orOffline,
		j.violatedChecks(ctx, c, all))
	c.note("the source has synchronous_standby_names=%s, so its commits can wait for the import instead of a standby: name the standbys",
		c.query(ctx, j.src, "SELECT s FROM current_setting('synchronous_standby_names') s WHERE s LIKE '%*%'"))
	if len(namesOf(all, j.replicated)) > maxReplicated {
		c.stop("an import replicates at most %s tables: add --offline", []string{fmt.Sprint(maxReplicated)})
	}
	c.note("tables that are unlogged or lack a usable replica identity are copied during the cutover: %s", c.query(ctx, j.src,
		withRelations+`SELECT format('%s (%s)', name, pg_size_pretty(pg_table_size(oid))) FROM rel WHERE name = ANY ($1)
		ORDER BY pg_table_size(oid) DESC`, namesOf(all, j.dumped)))
	c.note("%s large objects are copied during the cutover",
		c.query(ctx, j.src, "SELECT count(*)::text FROM pg_largeobject_metadata HAVING count(*) > 0"))
	c.note("the slots of other imports retain WAL on the source (%s): drop forgotten ones with pg_drop_replication_slot", c.query(ctx, j.src,
		"SELECT slot_name FROM pg_replication_slots WHERE starts_with(slot_name, $1) AND slot_name <> $2", namePrefix, j.Name))
}
