package sqladmin

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"
)

// withObjects defines object: the schemas, tables and sequences of the current database outside the system's schemas. It defines
// owner_may: the privileges on them that the database's owner has. A superuser counts as having none on the objects of extensions
// and of pgha. In kinds, the privilege to read comes first.
const withObjects = `WITH db AS (SELECT datdba, datacl, rolsuper FROM pg_database JOIN pg_roles r ON r.oid = datdba WHERE datname = current_database()),
kinds(kind, code, privileges) AS (VALUES ('SCHEMA', 'n', '{USAGE,CREATE}'::text[]),
	('TABLE', 'r', '{SELECT,INSERT,UPDATE,DELETE}'), ('SEQUENCE', 'S', '{SELECT,USAGE,UPDATE}')),
member AS (SELECT classid, objid FROM pg_depend WHERE deptype = 'e'),
space AS (SELECT oid, nspowner, nspacl, nspname ~ '^pgha_' OR (tableoid, oid) IN (TABLE member) AS internal FROM pg_namespace
	WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'),
object AS (SELECT 'SCHEMA' AS kind, oid, oid::regnamespace::text AS name, oid AS space, nspowner AS owner, nspacl AS acl, internal FROM space
	UNION ALL SELECT CASE relkind WHEN 'S' THEN 'SEQUENCE' ELSE 'TABLE' END, c.oid, c.oid::regclass::text, s.oid, relowner, relacl,
		internal OR (c.tableoid, c.oid) IN (TABLE member)
	FROM pg_class c JOIN space s ON s.oid = relnamespace WHERE relkind IN ('r', 'p', 'v', 'm', 'f', 'S')),
owner_may AS (SELECT kind, oid, name, privilege FROM db, object JOIN kinds USING (kind), unnest(privileges) privilege
	WHERE NOT (rolsuper AND internal) AND has_schema_privilege(datdba, space, 'USAGE') AND CASE kind
		WHEN 'SCHEMA' THEN has_schema_privilege(datdba, oid, privilege)
		WHEN 'TABLE' THEN has_table_privilege(datdba, oid, privilege) ELSE has_sequence_privilege(datdba, oid, privilege) END)
`

// grantsSQL returns the grants for the user $1, who may only read if $2 is true.
const grantsSQL = withObjects + `SELECT format('GRANT %s ON %s %s TO %I', string_agg(privilege, ', '), kind, name, $1::text) FROM owner_may
WHERE NOT $2 OR privilege = CASE kind WHEN 'SCHEMA' THEN 'USAGE' ELSE 'SELECT' END GROUP BY kind, name`

// ownerDefaultsSQL returns the same for the database and for the owner's future objects. A superuser's future schemas are left out:
// they would include those of extensions.
const ownerDefaultsSQL = withObjects + `SELECT format('ALTER DEFAULT PRIVILEGES FOR ROLE %s GRANT %s ON %sS TO %I', datdba::regrole,
	array_to_string(CASE WHEN $2 THEN privileges[:1] ELSE privileges END, ', '), kind, $1::text)
FROM db, kinds WHERE NOT (rolsuper AND kind = 'SCHEMA')
UNION ALL SELECT format('GRANT CONNECT%s ON DATABASE %I TO %I', CASE WHEN NOT $2 THEN ', TEMPORARY' END, current_database(), $1::text)`

// grantDatabase gives u access to the database of conn.
func grantDatabase(ctx context.Context, conn *pgx.Conn, u NewUser) error {
	for _, query := range []string{ownerDefaultsSQL, grantsSQL} {
		if err := ExecListed(ctx, conn, query, u.Name, u.ReadOnly); err != nil {
			return err
		}
	}
	if err := grantLargeObjects(ctx, conn, u); err != nil {
		return err
	}
	return ExecListed(ctx, conn, shareFutureSQL, u.Name)
}

// createdUsers defines created: the users of [CreateUser], which have CONNECT and the owner's default privileges on tables and sequences.
const createdUsers = `created AS (
	SELECT x.grantee FROM db JOIN pg_default_acl ON defaclrole = datdba AND defaclnamespace = 0, aclexplode(defaclacl) x
	WHERE defaclobjtype IN ('r', 'S') AND privilege_type = 'SELECT' AND x.grantee NOT IN (0, datdba)
		AND x.grantee IN (SELECT grantee FROM aclexplode(datacl) WHERE privilege_type = 'CONNECT')
	GROUP BY 1 HAVING count(*) = 2)`

// excessSQL finds the privileges that earlier versions of [CreateUser] granted on superusers' objects and that the owner lacks.
// If the owner has no table at all, the application's tables belong to a superuser and its users depend on the grants, so only the
// objects of extensions count.
const excessSQL = withObjects + `, ` + createdUsers + `
SELECT grantee::regrole::text, string_agg(privilege_type, ', ' ORDER BY privilege_type), o.kind || ' ' || o.name
FROM object o JOIN pg_roles r ON r.oid = o.owner AND r.rolsuper CROSS JOIN aclexplode(acl) x JOIN created USING (grantee)
LEFT JOIN owner_may m ON (m.kind, m.oid, m.privilege) = (o.kind, o.oid, privilege_type)
WHERE m.oid IS NULL AND NOT is_grantable AND privilege_type IN ('USAGE', 'CREATE', 'SELECT', 'INSERT', 'UPDATE', 'DELETE')
	AND (internal OR EXISTS (SELECT FROM db JOIN pg_class ON relowner = datdba WHERE relkind IN ('r', 'p')))
GROUP BY 1, 3 ORDER BY 1, 3`

// Grant is a user's privileges on one object. The names are quoted for SQL.
type Grant struct{ User, Privileges, Object string }

// RevokeExcessGrants revokes, in the database of conn, what earlier versions granted to users beyond the rights of the database's
// owner, and returns it.
func RevokeExcessGrants(ctx context.Context, conn *pgx.Conn) ([]Grant, error) {
	rows, _ := conn.Query(ctx, excessSQL) // CollectRows returns the error
	grants, err := pgx.CollectRows(rows, pgx.RowToStructByPos[Grant])
	if err != nil || len(grants) == 0 {
		return nil, err
	}
	var sql []string
	for _, g := range grants {
		sql = append(sql, "REVOKE "+g.Privileges+" ON "+g.Object+" FROM "+g.User)
	}
	if _, err := conn.Exec(ctx, DefaultSearchPath+strings.Join(sql, "; ")); err != nil { // one transaction
		return nil, err
	}
	return grants, nil
}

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
			if err := ExecListed(ctx, conn, query); err != nil {
				return err
			}
		}
		return ExecListed(ctx, conn, shareFutureSQL, "")
	})
}

func queryStrings(ctx context.Context, conn *pgx.Conn, query string, args ...any) ([]string, error) {
	rows, _ := conn.Query(ctx, query, args...) // CollectRows returns the error
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// ExecListed runs the statements that a query returns.
func ExecListed(ctx context.Context, conn *pgx.Conn, query string, args ...any) error {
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
