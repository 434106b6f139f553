package sqladmin

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/internal/base/remedy"
)

// maxOwnedShown limits the objects that a refusal lists.
const maxOwnedShown = 5

// dependentDatabases lists the databases with objects that depend on a role, except the database postgres.
func dependentDatabases(ctx context.Context, conn *pgx.Conn, oid uint32) ([]string, error) {
	names, err := queryStrings(ctx, conn, `
SELECT DISTINCT d.datname::text FROM pg_shdepend s JOIN pg_database d ON d.oid = s.dbid
WHERE s.refclassid = 'pg_authid'::regclass AND s.refobjid = $1 AND d.datname <> 'postgres' ORDER BY 1`, oid)
	if err != nil {
		return nil, fmt.Errorf("find objects that depend on the user: %w", err)
	}
	return names, nil
}

// ownedObjectsSQL describes the objects that the role $1 owns in the current database. Objects that all databases share (dbid 0) are
// listed only in the database postgres. Default privileges and user mappings are excluded although the role owns them: REASSIGN OWNED
// leaves them, and DROP OWNED removes them.
const ownedObjectsSQL = `
SELECT pg_describe_object(classid, objid, objsubid) FROM pg_shdepend
WHERE refclassid = 'pg_authid'::regclass AND refobjid = $1 AND deptype = 'o'
  AND classid NOT IN ('pg_default_acl'::regclass, 'pg_user_mapping'::regclass)
  AND (dbid = (SELECT oid FROM pg_database WHERE datname = current_database()) OR (dbid = 0 AND current_database() = 'postgres'))
ORDER BY 1`

// checkOwnsNothing refuses a role that owns objects, and explains how to reassign them.
func checkOwnsNothing(ctx context.Context, conn *pgx.Conn, dial Dial, name string, oid uint32) error {
	databases, err := dependentDatabases(ctx, conn, oid)
	if err != nil {
		return err
	}
	var owned, commands []string
	for _, d := range append([]string{maintenanceDB}, databases...) {
		var objects []string
		err := dial.withConn(ctx, d, func(conn *pgx.Conn) (err error) {
			objects, err = queryStrings(ctx, conn, ownedObjectsSQL, oid)
			return err
		})
		if pgsession.IsGone(err) {
			err = cmp.Or(checkDatabaseUsable(ctx, dial, d), err) // its refusal tells the operator what to do about the database
		}
		if err != nil {
			return fmt.Errorf("find objects that the user owns in database %s: %w", d, err)
		}
		for _, o := range objects {
			owned = append(owned, fmt.Sprintf("%s (in %s)", o, d))
		}
		if len(objects) > 0 {
			commands = append(commands,
				fmt.Sprintf(`pgha psql -d %s -c 'REASSIGN OWNED BY %s TO OTHER_USER'`, remedy.Quote(d), quoteIdent(name)))
		}
	}
	if len(owned) == 0 {
		return nil
	}
	text := strings.Join(owned[:min(len(owned), maxOwnedShown)], ", ")
	if more := len(owned) - maxOwnedShown; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return refuse("the user %q owns %s: first reassign these objects to another user (%s), or drop them",
		name, text, strings.Join(commands, "; "))
}
