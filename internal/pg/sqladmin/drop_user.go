package sqladmin

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

// DropUser terminates a user's sessions and drops the user and its privileges. If the user owns objects, it returns a [Refusal]
// that lists them. If other logins act as the user (see [NewUser.ActsAs]), the user stays and loses only its own login.
func DropUser(ctx context.Context, dial Dial, name string) error {
	return withDroppableRole(ctx, dial, name, func(conn *pgx.Conn, r role) error {
		if len(r.furtherLogins) == 0 {
			return dropUser(ctx, conn, dial, name, r)
		}
		// NOLOGIN would also stop the user's background workers, such as the jobs of pg_cron. The limit applies only to clients.
		if _, err := conn.Exec(ctx, "ALTER ROLE "+quoteIdent(name)+" CONNECTION LIMIT 0 PASSWORD NULL"); err != nil {
			return fmt.Errorf("drop the login of %s: %w", name, err)
		}
		return terminateSessions(ctx, conn, "usesysid", r.oid)
	})
}

// CanDropUser runs the checks of [DropUser] without making changes. It returns the further logins that act as the user.
func CanDropUser(ctx context.Context, dial Dial, name string) (logins []string, err error) {
	err = withDroppableRole(ctx, dial, name, func(_ *pgx.Conn, r role) error {
		logins = r.furtherLogins
		return nil
	})
	return logins, err
}

// withDroppableRole calls do after checking that the role can be dropped.
func withDroppableRole(ctx context.Context, dial Dial, name string, do func(*pgx.Conn, role) error) error {
	if err := CheckRole(name); err != nil {
		return &Refusal{err.Error()}
	}
	return dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		r, err := lookupRole(ctx, conn, name)
		if err != nil {
			return err
		}
		if r.superuser {
			return refuse("%q is a superuser, not an application user: "+
				"first remove that attribute with pgha psql -c 'ALTER ROLE %s NOSUPERUSER'", name, quoteIdent(name))
		}
		if len(r.furtherLogins) == 0 {
			if err := checkOwnsNothing(ctx, conn, dial, name, r.oid); err != nil {
				return err
			}
		}
		return do(conn, r)
	})
}

// dropUser locks a role out and drops it. If that fails, the role may log in again.
func dropUser(ctx context.Context, conn *pgx.Conn, dial Dial, name string, r role) error {
	if _, err := conn.Exec(ctx, "ALTER ROLE "+quoteIdent(name)+" NOLOGIN"); err != nil {
		return fmt.Errorf("drop user %s: %w", name, err)
	}
	err := dropLockedOutUser(ctx, conn, dial, name, r.oid)
	if err != nil && r.canLogIn {
		_, undoErr := conn.Exec(context.WithoutCancel(ctx), "ALTER ROLE "+quoteIdent(name)+" LOGIN")
		return errors.Join(err, undoErr)
	}
	return err
}

// dropLockedOutUser terminates a role's sessions, revokes its privileges and drops it.
func dropLockedOutUser(ctx context.Context, conn *pgx.Conn, dial Dial, name string, oid uint32) error {
	if err := terminateSessions(ctx, conn, "usesysid", oid); err != nil {
		return err
	}
	// The sessions may have created objects since the first check, and DROP OWNED would delete them.
	if err := checkOwnsNothing(ctx, conn, dial, name, oid); err != nil {
		return err
	}
	databases, err := dependentDatabases(ctx, conn, oid)
	if err != nil {
		return err
	}
	for _, database := range append(databases, maintenanceDB) { // shared objects last
		err := dial.withConn(ctx, database, func(conn *pgx.Conn) error { return revokePrivileges(ctx, conn, name, oid) })
		if err != nil {
			return fmt.Errorf("revoke the privileges of %s in database %s: %w", name, database, err)
		}
	}
	if _, err := conn.Exec(ctx, "DROP ROLE "+quoteIdent(name)); err != nil {
		return fmt.Errorf("drop user %s: %w", name, err)
	}
	return nil
}

// revokePrivileges removes a role's privileges in the database of conn. If the role once owned that database, its default privileges
// first pass to the current owner, so that the other users keep the access to future tables that [CreateUser] granted.
func revokePrivileges(ctx context.Context, conn *pgx.Conn, name string, oid uint32) error {
	transfers, err := queryStrings(ctx, conn, transferDefaultsSQL, oid)
	if err != nil {
		return err
	}
	wasOwner := len(transfers) > 0
	statements := append(transfers, "DROP OWNED BY "+quoteIdent(name))
	if _, err := conn.Exec(ctx, DefaultSearchPath+strings.Join(statements, "; ")); err != nil {
		return err
	}
	if !wasOwner {
		return nil
	}
	// The new owner needs access to the present and future tables of the users who may write.
	return pgx.BeginFunc(ctx, conn, func(pgx.Tx) error {
		if err := ExecListed(ctx, conn, shareWithOwnerSQL); err != nil {
			return err
		}
		return ExecListed(ctx, conn, shareFutureSQL, name)
	})
}

// transferDefaultsSQL selects the statements that copy the default privileges of $1, a former owner of the current database, to its
// current owner. It covers the grants to users that may connect: on tables ('r'), on sequences ('S') and, unless the current owner is
// a superuser, on schemas ('n'). A role with an explicit CONNECT grant is no former owner, and yields no statements.
const transferDefaultsSQL = `WITH db AS (
	SELECT datdba, datacl FROM pg_database WHERE datname = current_database()
),
may_connect AS (
	SELECT acl.grantee FROM db CROSS JOIN aclexplode(db.datacl) AS acl WHERE acl.privilege_type = 'CONNECT'
)
SELECT format('ALTER DEFAULT PRIVILEGES FOR ROLE %I GRANT %s ON %s TO %I',
	pg_get_userbyid(db.datdba),
	acl.privilege_type,
	CASE defaults.defaclobjtype WHEN 'r' THEN 'TABLES' WHEN 'n' THEN 'SCHEMAS' ELSE 'SEQUENCES' END,
	g.rolname)
FROM db
CROSS JOIN pg_default_acl defaults
CROSS JOIN aclexplode(defaults.defaclacl) AS acl
JOIN pg_roles g ON g.oid = acl.grantee
WHERE defaults.defaclrole = $1
	AND defaults.defaclnamespace = 0
	AND defaults.defaclobjtype IN ('r', 'S', (SELECT 'n'::"char" FROM pg_roles WHERE oid = db.datdba AND NOT rolsuper))
	AND acl.grantee IN (SELECT grantee FROM may_connect)
	AND $1 NOT IN (SELECT grantee FROM may_connect)`
