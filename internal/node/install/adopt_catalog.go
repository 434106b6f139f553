package install

import (
	"strings"

	"pgha/internal/base/pgsession"
	"pgha/internal/pg/patroni"
)

// reservedRoles are the roles that pgha redefines.
var reservedRoles = []string{patroni.ReplicationUser, patroni.RewindUser, patroni.MonitorUser, patroni.ProbeUser}

var (
	isReserved            = "rolname IN ('" + strings.Join(reservedRoles, "', '") + "')"
	reservedRolesQuery    = `SELECT ARRAY[rolname::text] FROM pg_authid WHERE rolpassword IS NOT NULL AND ` + isReserved + ` ORDER BY 1`
	replicationRolesQuery = `SELECT ARRAY[rolname::text] FROM pg_authid
WHERE rolcanlogin AND rolreplication AND rolname <> '` + patroni.Superuser + `' AND NOT ` + isReserved + ` ORDER BY 1`
	restoreRolesQuery = `SELECT ARRAY[format('ALTER ROLE %I %s CONNECTION LIMIT %s PASSWORD %L;', rolname,
  (SELECT string_agg(CASE WHEN held THEN word ELSE 'NO' || word END, ' ') FROM (VALUES (rolsuper, 'SUPERUSER'), (rolinherit, 'INHERIT'),
    (rolcreaterole, 'CREATEROLE'), (rolcreatedb, 'CREATEDB'), (rolcanlogin, 'LOGIN'), (rolreplication, 'REPLICATION'),
    (rolbypassrls, 'BYPASSRLS')) AS attributes (held, word)),
  rolconnlimit, rolpassword)] FROM pg_authid WHERE ` + isReserved + ` ORDER BY rolname`
)

const (
	settingsQuery = `SELECT ARRAY[f.name, f.setting, s.setting, f.sourcefile] FROM pg_file_settings f
LEFT JOIN pg_settings s ON lower(s.name) = lower(f.name) ORDER BY f.seqno`
	slotsQuery     = `SELECT ARRAY[slot_name::text, slot_type, plugin::text, database::text] FROM pg_replication_slots ORDER BY slot_name`
	md5RolesQuery  = `SELECT ARRAY[rolname::text] FROM pg_authid WHERE rolcanlogin AND rolpassword LIKE 'md5%' ORDER BY rolname`
	superuserQuery = `SELECT ARRAY[rolname::text] FROM pg_authid WHERE rolname = '` +
		patroni.Superuser + `' AND rolsuper AND rolcanlogin`
	tablespacesQuery = `SELECT ARRAY[pg_tablespace_location(oid)] FROM pg_tablespace WHERE pg_tablespace_location(oid) <> '' ORDER BY 1`
	networksQuery    = `SELECT DISTINCT ARRAY[address, netmask] FROM pg_hba_file_rules WHERE type LIKE 'host%' AND auth_method <> 'reject' AND database <> '{replication}' AND netmask IS NOT NULL`
	// These methods admit roles that may have no password.
	authMethodsQuery = `SELECT DISTINCT ARRAY[auth_method] FROM pg_hba_file_rules WHERE auth_method NOT IN ('scram-sha-256', 'md5', 'password', 'reject') AND database <> '{replication}' AND user_name <> '{` +
		patroni.Superuser + `}' ORDER BY 1`
	passwordlessRolesQuery = `SELECT ARRAY[rolname::text] FROM pg_authid WHERE rolcanlogin AND rolpassword IS NULL AND rolname NOT IN ('` +
		patroni.Superuser + `', '` + patroni.ReplicationUser + `', '` + patroni.RewindUser + `') AND rolname !~ '^pgha' ORDER BY rolname`
	localesQuery = `SELECT DISTINCT ARRAY[l::text, datname::text] FROM pg_database, unnest(ARRAY[datcollate, datctype]) AS l WHERE NOT ` +
		pgsession.Invalid
	valuesQuery     = `SELECT ARRAY[name, current_setting(name)] FROM pg_settings`
	namedHostsQuery = `SELECT DISTINCT ARRAY[address] FROM pg_hba_file_rules
WHERE netmask IS NULL AND address NOT IN ('localhost', 'samehost') AND auth_method <> 'reject' AND database <> '{replication}' ORDER BY 1`
	// A rule's options are left out, because they can hold a password.
	narrowRulesQuery = `SELECT ARRAY[concat_ws(' ', type, array_to_string(database, ','), array_to_string(user_name, ','),
  address, netmask, auth_method)] FROM pg_hba_file_rules WHERE type LIKE 'host%' AND database <> '{replication}'
AND (auth_method = 'reject' OR database <> '{all}' OR user_name <> '{all}' OR options::text LIKE '%clientcert=%') ORDER BY line_number`
	loginsQuery = `SELECT DISTINCT ARRAY[usename::text, datname::text, application_name, host(client_addr), ssl::text,
  (rolpassword IS NOT NULL)::text] FROM pg_stat_activity JOIN pg_stat_ssl USING (pid) JOIN pg_authid r ON r.oid = usesysid
WHERE backend_type IN ('client backend', 'walsender') AND pid <> pg_backend_pid()
AND application_name NOT IN ('Patroni', 'Patroni heartbeat', 'Patroni restapi') ORDER BY 1`
)

// catalog holds the old server's rows for each query.
type catalog map[string][][]string

// readCatalog asks a running and a stopped server the same questions, so that a dry run foretells the adoption.
func readCatalog(ask func(queries ...string) ([][][]string, error)) (catalog, error) {
	queries := []string{
		settingsQuery, valuesQuery, slotsQuery, tablespacesQuery, localesQuery,
		superuserQuery, md5RolesQuery, reservedRolesQuery, passwordlessRolesQuery, replicationRolesQuery, restoreRolesQuery,
		networksQuery, authMethodsQuery, namedHostsQuery, narrowRulesQuery, loginsQuery,
	}
	results, err := ask(queries...)
	if err != nil {
		return nil, err
	}
	found := catalog{}
	for i, query := range queries {
		found[query] = results[i]
	}
	return found, nil
}
