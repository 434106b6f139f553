package sqladmin

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"
)

// withSharing defines promised: the privileges on future objects that the owner has and that [CreateUser] gave to the database's
// users. It defines writer: those of the users who may create tables.
const withSharing = withObjects + `, ` + createdUsers + `,
promised AS (SELECT grantee, kind, privilege FROM kinds, unnest(privileges) privilege, (SELECT datdba FROM db) owner(grantee)
	UNION SELECT grantee, kind, privilege_type FROM db JOIN pg_default_acl ON defaclrole = datdba AND defaclnamespace = 0
		JOIN kinds ON code = defaclobjtype::text CROSS JOIN aclexplode(defaclacl) x JOIN created USING (grantee)
	WHERE privilege_type = ANY (privileges)),
writer AS (SELECT r.oid FROM promised JOIN created USING (grantee) JOIN pg_roles r ON r.oid = grantee
	WHERE privilege = 'INSERT' AND NOT rolsuper)
`

// shareFutureSQL repeats the owner's default privileges for each writer, because PostgreSQL keeps them by the role that creates
// an object. Unless $1 is empty, it does so only for the owner and where $1 is the writer or the grantee.
const shareFutureSQL = withSharing + `SELECT format('ALTER DEFAULT PRIVILEGES FOR ROLE %s GRANT %s ON %sS TO %s',
	w.oid::regrole, string_agg(privilege, ', '), kind, grantee::regrole)
FROM db, writer w, promised WHERE grantee <> w.oid AND (grantee = datdba OR $1::text IN ('', pg_get_userbyid(w.oid), pg_get_userbyid(grantee)))
GROUP BY w.oid, grantee, kind`

// shareWithOwnerSQL gives the owner access to what the writers have created.
const shareWithOwnerSQL = withSharing + `SELECT format('GRANT %s ON %s %s TO %s', array_to_string(privileges, ', '), kind, name, datdba::regrole)
FROM db, object o JOIN kinds USING (kind) JOIN writer w ON w.oid = o.owner WHERE NOT internal AND NOT rolsuper`

// laterSchemasSQL lets the users of earlier versions use the owner's future schemas. A superuser's would include those of extensions.
const laterSchemasSQL = withSharing + `SELECT format('ALTER DEFAULT PRIVILEGES FOR ROLE %s GRANT USAGE ON SCHEMAS TO %s',
	datdba::regrole, grantee::regrole) FROM db, created WHERE NOT rolsuper`

// missedObjectsSQL grants what earlier versions missed: the owner's schemas and the writers' objects. An object that has grants and is
// older than the user was granted to it, so a missing privilege was revoked on purpose.
const missedObjectsSQL = withSharing + `SELECT format('GRANT %s ON %s %s TO %s', string_agg(privilege, ', '), kind, name, grantee::regrole)
FROM db, object o JOIN promised USING (kind)
WHERE NOT internal AND grantee NOT IN (datdba, o.owner) AND (o.oid > grantee OR acl IS NULL)
	AND (o.owner IN (TABLE writer) OR kind = 'SCHEMA' AND o.owner = datdba) GROUP BY kind, name, grantee`

// CompleteGrants gives the users that earlier versions created, and the owner of the database of conn, access to later schemas and to
// the tables of all writers.
func CompleteGrants(ctx context.Context, conn *pgx.Conn) error {
	return pgx.BeginFunc(ctx, conn, func(pgx.Tx) error {
		for _, query := range []string{laterSchemasSQL, missedObjectsSQL, shareWithOwnerSQL} {
			if err := execListed(ctx, conn, query); err != nil {
				return err
			}
		}
		return execListed(ctx, conn, shareFutureSQL, "")
	})
}

func queryStrings(ctx context.Context, conn *pgx.Conn, query string, args ...any) ([]string, error) {
	rows, _ := conn.Query(ctx, query, args...) // CollectRows returns the error
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// execListed runs the statements that a query returns.
func execListed(ctx context.Context, conn *pgx.Conn, query string, args ...any) error {
	sql, err := queryStrings(ctx, conn, query, args...)
	if err != nil {
		return err
	}
	return execAll(ctx, conn, sql...)
}

// execAll runs statements that may fire event triggers. It restores the search path, on which the next query's safety depends.
func execAll(ctx context.Context, conn *pgx.Conn, sql ...string) error {
	_, err := conn.Exec(ctx, DefaultSearchPath+strings.Join(sql, "; ")+"; SET LOCAL search_path = pg_catalog")
	return err
}
