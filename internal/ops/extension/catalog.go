package extension

import "slices"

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
	cronSetUp    = `ALTER TABLE cron.job DISABLE ROW LEVEL SECURITY; ALTER TABLE cron.job_run_details DISABLE ROW LEVEL SECURITY;
		REVOKE ALL ON cron.job, cron.job_run_details FROM PUBLIC; REVOKE ALL` + cronSchedule + "FROM PUBLIC"
	cronGrant = "GRANT USAGE ON SCHEMA cron TO {owner}; GRANT DELETE ON cron.job_run_details TO {owner}; GRANT EXECUTE" +
		cronSchedule + "TO {owner}"
)

// recipes lists the extensions that need more than their defaults. Any other extension gets no grants.
// pg_cron and pg_repack create schemas of their own and put nothing into pg_catalog.
var recipes = map[string]recipe{
	"hypopg": {pkg: "hypopg"},
	"pg_cron": {pkg: "cron", library: "pg_cron", schema: "pg_catalog", setUp: cronSetUp, grant: cronGrant, config: "SELECT",
		rights: "schedule jobs under its own name, and read all jobs"},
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
	"postgres_fdw":   {grant: "GRANT USAGE ON FOREIGN DATA WRAPPER postgres_fdw TO {owner}", rights: "create foreign servers"},
	"vector":         {pkg: "pgvector"},
}

// superuserOnly lists the extensions whose use gives access to the server's files, programs or raw pages.
var superuserOnly = []string{"adminpack", "file_fdw", "pageinspect", "pg_surgery", "plluau", "plperlu", "plpython3u", "plr", "plsh", "pltclu"}

func refuseSuperuserOnly(name string) error {
	if slices.Contains(superuserOnly, name) {
		return refuse("the right to use %s amounts to superuser access, so pgha does not grant it: "+
			"to use it as the superuser, create it in pgha psql", name)
	}
	return nil
}
