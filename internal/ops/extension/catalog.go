package extension

import (
	"slices"

	"pgha/internal/pg/sqladmin"
)

// recipe is what an extension needs besides CREATE EXTENSION. In its SQL, {owner} is the database's owner and {schema} the
// extension's schema.
type recipe struct {
	pkg     string // the package's name after postgresql-VERSION-; "" if it comes with the server
	library string // for shared_preload_libraries
	schema  string // instead of public
	setUp   string // runs only on a new extension, because it could lock out the users of an existing one
	grant   string
	config  string // the owner's privileges on the configuration tables, which pg_dump reads
	rights  string // describes the grants
}

// pg_dump refuses tables whose rows a policy hides from it. Other users of the database inherit the owner's access to the schema,
// so the right to schedule jobs must not be public. The owner never writes cron.job, whose rows name the user that runs a job.
const (
	cronSchedule = " ON FUNCTION cron.schedule(text, text), cron.schedule(text, text, text) "
	cronSetUp    = "REVOKE ALL ON cron.job, cron.job_run_details FROM PUBLIC; REVOKE ALL" + cronSchedule + "FROM PUBLIC"
	// The restore of a dump keeps the privileges of cronSetUp, but turns row security on again.
	cronShowRows = `DO $$ BEGIN
		IF NOT has_table_privilege('public', 'cron.job', 'SELECT') AND NOT has_function_privilege('public', 'cron.schedule(text, text)', 'EXECUTE')
			AND (SELECT relrowsecurity FROM pg_class WHERE oid = 'cron.job'::regclass) THEN
			ALTER TABLE cron.job DISABLE ROW LEVEL SECURITY; ALTER TABLE cron.job_run_details DISABLE ROW LEVEL SECURITY;
		END IF; END $$;`
	cronGrant = cronShowRows + "GRANT USAGE ON SCHEMA cron TO {owner}; GRANT DELETE ON cron.job_run_details TO {owner}; GRANT EXECUTE" +
		cronSchedule + "TO {owner};" + sqladmin.AllowAlterJobSQL
)

// With background workers, the scheduler of pg_cron before 1.5 waits for each job to end. Without them, jobs would need logins.
const (
	serialCronSQL = `SELECT EXISTS (SELECT FROM pg_available_extensions WHERE name = 'pg_cron' AND default_version ~ '^1\.4\M')
		AND current_setting('cron.use_background_workers', true) IS DISTINCT FROM 'off'`
	serialCronWarning = "pg_cron 1.4 starts no job while another one runs, so a long job delays all others. " +
		"Keep jobs short, or install version 1.5 or later: pgha help extensions"
)

// recipes lists the extensions that need more than their defaults. Any other extension gets no grants.
// pg_cron and pg_repack create schemas of their own and put nothing into pg_catalog.
var recipes = map[string]recipe{
	"hypopg": {pkg: "hypopg"},
	"pg_cron": {pkg: "cron", library: "pg_cron", schema: "pg_catalog", setUp: cronSetUp, grant: cronGrant, config: "SELECT",
		rights: "schedule and alter jobs under its own name, and read all jobs"},
	// Without CREATE on the schema: pg_partman's functions search it, also when a superuser calls them.
	"pg_partman": {pkg: "partman", schema: "partman", grant: "GRANT USAGE ON SCHEMA {schema} TO {owner}",
		config: "SELECT, INSERT, UPDATE, DELETE", rights: "create and maintain partitions of its tables"},
	"pg_repack":          {pkg: "repack", schema: "pg_catalog"},
	"pg_stat_statements": {library: "pg_stat_statements"},
	"pgaudit":            {pkg: "pgaudit", library: "pgaudit"},
	"pgstattuple": {rights: "measure the bloat of tables and indexes", grant: `GRANT EXECUTE ON FUNCTION {schema}.pgstattuple(text),
		{schema}.pgstattuple(regclass), {schema}.pgstattuple_approx, {schema}.pgstatindex(text), {schema}.pgstatindex(regclass) TO {owner}`},
	// pg_restore copies into spatial_ref_sys even if the dump has no rows for it.
	"postgis":        {pkg: "postgis-3", config: "SELECT, INSERT, UPDATE, DELETE", rights: "use it, and edit the reference systems"},
	"postgis_raster": {pkg: "postgis-3"},
	"postgis_topology": {pkg: "postgis-3", grant: "GRANT USAGE, SELECT, UPDATE ON SEQUENCE topology.topology_id_seq TO {owner}",
		config: "SELECT, INSERT, UPDATE, DELETE", rights: "create and edit topologies"},
	"postgres_fdw": {grant: "GRANT USAGE ON FOREIGN DATA WRAPPER postgres_fdw TO {owner}", rights: "create foreign servers"},
	"vector":       {pkg: "pgvector"},
}

// superuserOnly lists the extensions whose use gives access to the server's files, programs or raw pages.
var superuserOnly = []string{"adminpack", "file_fdw", "pageinspect", "pg_surgery", "plluau", "plperlu", "plpython3u", "plr", "plsh", "pltclu"}

func refuseSuperuserOnly(name string) error {
	if slices.Contains(superuserOnly, name) {
		return refuse("the right to use %s amounts to superuser access, so pgha does not grant it: "+
			"to use it as the superuser, create and update it in pgha psql", name)
	}
	return nil
}
