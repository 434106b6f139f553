package install

import (
	"net"
	"net/netip"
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
	physicalSlotsQuery = `SELECT ARRAY[slot_name::text] FROM pg_replication_slots WHERE slot_type = 'physical' ORDER BY slot_name`
	logicalSlotsQuery  = `SELECT ARRAY[slot_name::text] FROM pg_replication_slots WHERE slot_type = 'logical' ORDER BY slot_name`
	md5RolesQuery      = `SELECT ARRAY[rolname::text] FROM pg_authid WHERE rolcanlogin AND rolpassword LIKE 'md5%' ORDER BY rolname`
	superuserQuery     = `SELECT ARRAY[rolname::text] FROM pg_authid WHERE rolname = '` +
		patroni.Superuser + `' AND rolsuper AND rolcanlogin`
	tablespacesQuery = `SELECT ARRAY[pg_tablespace_location(oid)] FROM pg_tablespace WHERE pg_tablespace_location(oid) <> '' ORDER BY 1`
	// These methods admit roles that may have no password.
	authMethodsQuery = `SELECT DISTINCT ARRAY[auth_method] FROM pg_hba_file_rules WHERE auth_method NOT IN ('scram-sha-256', 'md5', 'password', 'reject') AND database <> '{replication}' AND user_name <> '{` +
		patroni.Superuser + `}' ORDER BY 1`
	passwordlessRolesQuery = `SELECT ARRAY[rolname::text] FROM pg_authid WHERE rolcanlogin AND rolpassword IS NULL AND rolname NOT IN ('` +
		patroni.Superuser + `', '` + patroni.ReplicationUser + `', '` + patroni.RewindUser + `') AND rolname !~ '^pgha' ORDER BY rolname`
	namedHostsQuery = `SELECT DISTINCT ARRAY[address] FROM pg_hba_file_rules
WHERE netmask IS NULL AND address NOT IN ('localhost', 'samehost') AND auth_method <> 'reject' AND database <> '{replication}' ORDER BY 1`
	// A rule's options are left out, because they can hold a password.
	narrowRulesQuery = `SELECT ARRAY[concat_ws(' ', type, array_to_string(database, ','), array_to_string(user_name, ','),
  address, netmask, auth_method)] FROM pg_hba_file_rules WHERE type LIKE 'host%' AND database <> '{replication}'
AND (auth_method = 'reject' OR database <> '{all}' OR user_name <> '{all}' OR options::text LIKE '%clientcert=%') ORDER BY line_number`
)

// catalog is what an adoption reads from the old server.
type catalog struct {
	settings []fileSetting
	values   []parameterValue
	locales  []databaseLocale
	logins   []login

	physicalSlots, logicalSlots, tablespaces []string

	hasSuperuser                                                 bool
	md5Roles, reservedRoles, passwordlessRoles, replicationRoles []string
	restoreRoles                                                 []string // statements

	// These come from pg_hba.conf.
	networks                             []netip.Prefix
	authMethods, namedHosts, narrowRules []string
}

type parameterValue struct{ name, value string }

type databaseLocale struct{ locale, database string }

// queries returns the queries that fill c. A running and a stopped server get the same ones, so that a dry run foretells the adoption.
func (c *catalog) queries() []query {
	return []query{
		{settingsQuery, c.scanSetting},
		{valuesQuery, c.scanValue},
		{localesQuery, c.scanLocale},
		{loginsQuery, c.scanLogin},
		{networksQuery, c.scanNetwork},
		{superuserQuery, func([]string) { c.hasSuperuser = true }},
		listQuery(physicalSlotsQuery, &c.physicalSlots),
		listQuery(logicalSlotsQuery, &c.logicalSlots),
		listQuery(tablespacesQuery, &c.tablespaces),
		listQuery(md5RolesQuery, &c.md5Roles),
		listQuery(reservedRolesQuery, &c.reservedRoles),
		listQuery(passwordlessRolesQuery, &c.passwordlessRoles),
		listQuery(replicationRolesQuery, &c.replicationRoles),
		listQuery(restoreRolesQuery, &c.restoreRoles),
		listQuery(authMethodsQuery, &c.authMethods),
		listQuery(namedHostsQuery, &c.namedHosts),
		listQuery(narrowRulesQuery, &c.narrowRules),
	}
}

const settingsQuery = `SELECT ARRAY[f.name, f.setting, s.setting, f.sourcefile] FROM pg_file_settings f
LEFT JOIN pg_settings s ON lower(s.name) = lower(f.name) ORDER BY f.seqno`

func (c *catalog) scanSetting(row []string) {
	c.settings = append(c.settings, fileSetting{Name: row[0], Value: row[1], Base: row[2], File: row[3]})
}

const valuesQuery = `SELECT ARRAY[name, current_setting(name)] FROM pg_settings`

func (c *catalog) scanValue(row []string) {
	c.values = append(c.values, parameterValue{name: row[0], value: row[1]})
}

const localesQuery = `SELECT DISTINCT ARRAY[l::text, datname::text] FROM pg_database, unnest(ARRAY[datcollate, datctype]) AS l WHERE NOT ` +
	pgsession.Invalid

func (c *catalog) scanLocale(row []string) {
	c.locales = append(c.locales, databaseLocale{locale: row[0], database: row[1]})
}

const loginsQuery = `SELECT DISTINCT ARRAY[usename::text, datname::text, application_name, host(client_addr), ssl::text,
  (rolpassword IS NOT NULL)::text] FROM pg_stat_activity JOIN pg_stat_ssl USING (pid) JOIN pg_authid r ON r.oid = usesysid
WHERE backend_type IN ('client backend', 'walsender') AND pid <> pg_backend_pid()
AND application_name NOT IN ('Patroni', 'Patroni heartbeat', 'Patroni restapi') ORDER BY 1`

func (c *catalog) scanLogin(row []string) {
	from, _ := netip.ParseAddr(row[3]) // a socket has no address
	c.logins = append(c.logins, login{
		role: row[0], database: row[1], application: row[2], from: from.Unmap(), tls: row[4] == "true", hasPassword: row[5] == "true",
	})
}

const networksQuery = `SELECT DISTINCT ARRAY[address, netmask] FROM pg_hba_file_rules
WHERE type LIKE 'host%' AND auth_method <> 'reject' AND database <> '{replication}' AND netmask IS NOT NULL`

// scanNetwork skips loopback addresses, and masks that are no prefix.
func (c *catalog) scanNetwork(row []string) {
	addr, addrErr := netip.ParseAddr(row[0])
	mask, maskErr := netip.ParseAddr(row[1])
	if addrErr != nil || maskErr != nil || addr.IsLoopback() {
		return
	}
	if ones, bits := net.IPMask(mask.AsSlice()).Size(); bits > 0 {
		c.networks = append(c.networks, netip.PrefixFrom(addr, ones).Masked())
	}
}
