package pgbouncer

import "fmt"

const (
	// AuthUser is the role that PgBouncer uses to fetch a client's password verifier. It can read no data, and
	// authenticates by certificate.
	AuthUser = "pgha_pooler"

	formerSchema = "pgha_pooler"
)

// RoleSQL returns idempotent statements that create [AuthUser].
func RoleSQL() []string {
	return []string{fmt.Sprintf(`DO $$BEGIN
IF NOT EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname OPERATOR(pg_catalog.=) '%[1]s') THEN CREATE ROLE %[1]s; END IF;
ALTER ROLE %[1]s LOGIN NOSUPERUSER NOCREATEDB NOCREATEROLE NOREPLICATION NOBYPASSRLS CONNECTION LIMIT -1 PASSWORD NULL;
END$$`, AuthUser)}
}

// claimSchemaSQL ensures that superusers own the former schema and its functions: any other owner could have PgBouncer run
// that owner's code. A foreign schema is renamed, since it may hold data, and loses the function of earlier versions.
// The catalog is read with a safe search path. The changes run with the caller's path, which event triggers expect.
const claimSchemaSQL = `DO $$DECLARE
  caller_path pg_catalog.text := pg_catalog.current_setting('search_path');
  changes pg_catalog.text;
  safe boolean;
BEGIN
  SET LOCAL search_path = pg_catalog, pg_temp;
  SELECT NOT EXISTS (SELECT FROM pg_roles r WHERE NOT rolsuper
      AND (r.oid = nspowner OR r.oid IN (SELECT proowner FROM pg_proc WHERE pronamespace = n.oid)))
    INTO safe FROM pg_namespace n WHERE nspname = '` + formerSchema + `';
  IF safe IS NOT TRUE THEN
    SELECT concat(string_agg(format('DROP FUNCTION %s CASCADE;', p.oid::regprocedure), ''),
        CASE WHEN NOT safe THEN 'ALTER SCHEMA ` + formerSchema + ` RENAME TO ` + formerSchema + `_' || left(gen_random_uuid()::text, 8) END,
        '; CREATE SCHEMA ` + formerSchema + `')
      INTO changes FROM pg_proc p
      WHERE proname = 'login' AND prosecdef AND '` + AuthUser + `'::regrole IN (SELECT grantee FROM aclexplode(proacl));
  END IF;
  PERFORM set_config('search_path', caller_path, true);
  IF changes IS NOT NULL THEN EXECUTE changes; END IF;
END$$`

// InstallSQL returns idempotent statements that create the function in the current database. They must run in one transaction.
// The function reads superuser-only data, so only [AuthUser] may call it and it searches only pg_catalog. It omits LDAP users:
// a password that is still stored for one must not open a pooled connection.
//
// Privileges are not enough: default privileges and restores can widen them, and in a new database the owner's code can run as
// [AuthUser] before these statements do. So the function answers only a direct call in that user's session.
func (l Lookup) InstallSQL() []string {
	createSchema := "SET LOCAL allow_system_table_mods = on; CREATE SCHEMA IF NOT EXISTS " + l.schema + "; RESET allow_system_table_mods"
	if l == FormerLookup {
		createSchema = claimSchemaSQL
	}
	return []string{
		createSchema,
		"REVOKE ALL ON SCHEMA " + l.schema + " FROM PUBLIC",
		`CREATE OR REPLACE FUNCTION ` + l.function() + `(who pg_catalog.text, OUT name pg_catalog.text, OUT verifier pg_catalog.text) RETURNS SETOF pg_catalog.record
LANGUAGE plpgsql STABLE STRICT SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE stack text;
BEGIN
  GET DIAGNOSTICS stack = PG_CONTEXT;
  IF session_user <> '` + AuthUser + `' OR strpos(stack, chr(10)) > 0 THEN
    RAISE insufficient_privilege USING MESSAGE = 'permission denied: only PgBouncer may call this function';
  END IF;
  RETURN QUERY SELECT rolname::text, rolpassword FROM pg_authid
  WHERE rolname = who AND rolcanlogin AND (rolpassword LIKE 'SCRAM-SHA-256$%' OR rolpassword LIKE 'md5%')
    AND (rolvaliduntil IS NULL OR rolvaliduntil > now())
    AND (rolsuper OR oid NOT IN (SELECT member FROM pg_auth_members WHERE roleid = to_regrole('pgha_ldap')));
END$$`,
		"REVOKE ALL ON FUNCTION " + l.signature() + " FROM PUBLIC",
		"GRANT USAGE ON SCHEMA " + l.schema + " TO " + AuthUser,
		"GRANT EXECUTE ON FUNCTION " + l.signature() + " TO " + AuthUser,
	}
}

// RemoveSQL returns a statement that drops the function from the current database, and its schema if that is then empty.
// It leaves a schema alone that no superuser owns.
func (l Lookup) RemoveSQL() string {
	return fmt.Sprintf(`DO $$BEGIN
IF EXISTS (SELECT FROM pg_catalog.pg_namespace JOIN pg_catalog.pg_roles r ON r.oid OPERATOR(pg_catalog.=) nspowner
    WHERE nspname OPERATOR(pg_catalog.=) '%[1]s' AND rolsuper) THEN
  DROP FUNCTION IF EXISTS %[2]s;
  BEGIN
    DROP SCHEMA %[1]s;
  EXCEPTION WHEN dependent_objects_still_exist THEN
    REVOKE ALL ON SCHEMA %[1]s FROM %[3]s;
  END;
END IF;
END$$`, l.schema, l.signature(), AuthUser)
}
