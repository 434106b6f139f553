package patroni

import (
	"fmt"
	"slices"
	"strings"
)

// NoSlotForRewind is a replica's reason for not following the primary while RewindUser cannot log in there. Nodes compare the text.
const NoSlotForRewind = "the primary has no free connection slot for a rewind"

// rewindFunctions are the restricted functions that pg_rewind calls.
var rewindFunctions = []string{
	"pg_ls_dir(text, boolean, boolean)", "pg_stat_file(text, boolean)",
	"pg_read_binary_file(text)", "pg_read_binary_file(text, bigint, bigint, boolean)",
}

// publicFunctions lists, by role, the functions that pg_rewind, Patroni and pgha's statistics call without superuser rights.
// PUBLIC may execute them unless the database has been hardened.
var publicFunctions = map[string][]string{
	RewindUser: {
		"pg_is_in_recovery()", "pg_current_wal_insert_lsn()", "pg_tablespace_location(oid)", "set_config(text, text, boolean)",
		"pg_current_wal_lsn()", "pg_walfile_name(pg_lsn)", "pg_control_checkpoint()",
	},
	MonitorUser: {
		"pg_is_in_recovery()", "pg_current_wal_lsn()", "pg_last_wal_replay_lsn()", "pg_wal_lsn_diff(pg_lsn, pg_lsn)",
		"pg_stat_get_activity(integer)", "current_setting(text)",
	},
}

// requiredFunctions returns the functions that role must be able to execute.
func requiredFunctions(role string) []string {
	if role == RewindUser {
		return slices.Concat(rewindFunctions, publicFunctions[role])
	}
	return publicFunctions[role]
}

// monitorSettings restrict MonitorUser even if a session does not set these limits itself.
var monitorSettings = []string{"default_transaction_read_only=on", "statement_timeout=5s", "lock_timeout=1s"}

// The deviations that need no operator's mistake. They are rows of [RoleDriftSQL].
const (
	// DriftMonitorUserMissing occurs in a new cluster, and in one of an earlier version.
	DriftMonitorUserMissing = MonitorUser + " " + driftMissing
	// DriftRewindUserNoReplication is how Patroni and earlier versions create that role.
	DriftRewindUserNoReplication = RewindUser + " " + driftNoReplication

	driftMissing       = "does not exist"
	driftNoReplication = "may not replicate"
)

// RoleDriftSQL returns a query that lists deviations from [RoleSQL], one message per row. Run it as Superuser: other roles cannot
// see whether passwords are set.
func RoleDriftSQL() string {
	var functions []string
	for _, role := range []string{RewindUser, MonitorUser} {
		for _, f := range requiredFunctions(role) {
			functions = append(functions, "('"+role+"', 'pg_catalog."+f+"')")
		}
	}
	return fmt.Sprintf(`WITH want (name, replication) AS (VALUES ('%[1]s', true), ('%[2]s', true), ('%[4]s', false)),
role AS (SELECT want.*, a.* FROM want LEFT JOIN pg_catalog.pg_authid a ON a.rolname = want.name)
SELECT name || ' ' || what FROM role, LATERAL (VALUES
  (oid IS NULL, '%[6]s'),
  (NOT rolcanlogin, 'may not log in'),
  (rolpassword IS NOT NULL, 'has a password'),
  (replication AND NOT rolreplication, '%[7]s'),
  (NOT replication AND rolreplication, 'may replicate'),
  (rolsuper, 'is a superuser'),
  (rolcreatedb OR rolcreaterole OR rolbypassrls, 'has unnecessary privileges'),
  (rolconnlimit <> -1, 'has a connection limit')
) AS v (wrong, what) WHERE wrong
UNION ALL
SELECT name || ' may not call ' || f FROM role JOIN (VALUES %[3]s) AS v (who, f) ON who = name
WHERE oid IS NOT NULL AND NOT rolsuper AND NOT pg_catalog.has_function_privilege(oid, f, 'EXECUTE')
UNION ALL
SELECT name || ' ' || what FROM role, LATERAL (VALUES
  (NOT pg_catalog.has_database_privilege(oid, 'postgres', 'CONNECT'), 'may not connect to the database postgres'),
  (NOT pg_catalog.has_schema_privilege(oid, 'pg_catalog', 'USAGE'), 'may not use the schema pg_catalog')
) AS v (wrong, what) WHERE name <> '%[1]s' AND oid IS NOT NULL AND NOT rolsuper AND wrong
UNION ALL
SELECT name || ' ' || what FROM role, LATERAL (VALUES
  (NOT pg_catalog.pg_has_role(oid, 'pg_monitor', 'USAGE'), 'is not a member of pg_monitor'),
  (NOT EXISTS (SELECT FROM pg_catalog.pg_db_role_setting s WHERE s.setrole = oid AND s.setdatabase = 0 AND s.setconfig @> '{%[5]s}'), 'has different settings')
) AS v (wrong, what) WHERE name = '%[4]s' AND oid IS NOT NULL AND wrong`,
		ReplicationUser, RewindUser, strings.Join(functions, ", "), MonitorUser, strings.Join(monitorSettings, ","),
		driftMissing, driftNoReplication)
}

// RoleSQL returns idempotent statements that create pgha's roles. Patroni runs similar statements after initdb, but not on an
// adopted data directory. Run them as Superuser in the primary's postgres database.
func RoleSQL() []string {
	role := func(name, options string) string {
		return fmt.Sprintf(`DO $$BEGIN
IF NOT EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = '%[1]s') THEN CREATE ROLE %[1]s; END IF;
ALTER ROLE %[1]s LOGIN %[2]s PASSWORD NULL;
END$$`, name, options)
	}
	const unprivileged = "NOSUPERUSER NOCREATEDB NOCREATEROLE NOBYPASSRLS INHERIT CONNECTION LIMIT -1 "
	// A rewind logs in as a WAL sender if clients hold all other connection slots.
	sql := []string{role(ReplicationUser, unprivileged+"REPLICATION"), role(RewindUser, unprivileged+"REPLICATION"),
		role(MonitorUser, unprivileged+"NOREPLICATION")}
	// Also grant PUBLIC's default privileges, which hardening benchmarks revoke.
	for _, name := range []string{RewindUser, MonitorUser} {
		sql = append(sql, "GRANT CONNECT ON DATABASE postgres TO "+name, "GRANT USAGE ON SCHEMA pg_catalog TO "+name)
		for _, f := range requiredFunctions(name) {
			sql = append(sql, fmt.Sprintf("GRANT EXECUTE ON FUNCTION pg_catalog.%s TO %s", f, name))
		}
	}
	sql = append(sql, "GRANT pg_monitor TO "+MonitorUser)
	for _, s := range monitorSettings {
		name, value, _ := strings.Cut(s, "=")
		sql = append(sql, fmt.Sprintf("ALTER ROLE %s SET %s = '%s'", MonitorUser, name, value))
	}
	return sql
}

// MarkGrantsCheckedSQL records that the data has no grants of earlier pgha versions that exceed the rights of a database's owner.
const MarkGrantsCheckedSQL = "COMMENT ON ROLE " + MonitorUser + " IS 'pgha has checked the grants of its earlier versions'"
