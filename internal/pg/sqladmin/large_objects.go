package sqladmin

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// Creating a large object needs no privilege but that to call one of these functions, which PUBLIC has by default.
const (
	largeObjectMakers = " EXECUTE ON FUNCTION pg_catalog.lo_creat, pg_catalog.lo_create, pg_catalog.lo_from_bytea "
	anyoneMakesSQL    = "has_function_privilege('public', 'pg_catalog.lo_create(oid)', 'EXECUTE')"
)

// reserveLargeObjectsSQL takes that right from PUBLIC. Every role with an object or a privilege in the database keeps it, except for
// read-only users, monitors and pgha's roles.
const reserveLargeObjectsSQL = withSharing + `SELECT 'REVOKE` + largeObjectMakers + `FROM PUBLIC; GRANT` + largeObjectMakers + `TO '
	|| string_agg(quote_ident(rolname), ', ') FROM pg_roles r
WHERE rolname IN ('pg_database_owner', 'pg_write_all_data') OR NOT rolsuper AND rolname !~ '^pgha_'
	AND shobj_description(r.oid, 'pg_authid') IS DISTINCT FROM ` + monitorMark + `
	AND r.oid NOT IN (TABLE created EXCEPT TABLE writer) AND r.oid IN (SELECT refobjid FROM pg_shdepend, pg_database d
		WHERE datname = current_database() AND refobjid <> datdba AND (dbid = d.oid OR (classid, objid) = (d.tableoid, d.oid)))
HAVING ` + anyoneMakesSQL

const allowLargeObjectsSQL = "SELECT format('GRANT" + largeObjectMakers + "TO %I', $1::text) WHERE NOT " + anyoneMakesSQL

// grantLargeObjects lets u create large objects only if it may write. A read-only user can turn its default off, and the owner's
// pg_dump would fail at its objects.
func grantLargeObjects(ctx context.Context, conn *pgx.Conn, u NewUser) error {
	if u.ReadOnly {
		return ExecListed(ctx, conn, reserveLargeObjectsSQL)
	}
	return ExecListed(ctx, conn, allowLargeObjectsSQL, u.Name)
}
