package sqladmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

// DropUser terminates a user's sessions and drops the user and its privileges. If the user owns objects, it returns a [Refusal]
// that lists them. A user that further logins act as only loses its own login.
func DropUser(ctx context.Context, dial Dial, name string) error {
	return withDroppableRole(ctx, dial, name, func(conn *pgx.Conn, r role) error {
		if len(r.logins) == 0 {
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
		logins = r.logins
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
		if len(r.logins) == 0 {
			if err := checkOwnsNothing(ctx, conn, dial, name, r.oid); err != nil {
				return err
			}
		}
		return do(conn, r)
	})
}

// dropUser drops a role that owns no objects. It terminates the role's sessions and then rechecks ownership, because DROP OWNED
// would delete objects created in the meantime.
func dropUser(ctx context.Context, conn *pgx.Conn, dial Dial, name string, r role) error {
	if _, err := conn.Exec(ctx, "ALTER ROLE "+quoteIdent(name)+" NOLOGIN"); err != nil {
		return fmt.Errorf("drop user %s: %w", name, err)
	}
	err := func() error {
		if err := terminateSessions(ctx, conn, "usesysid", r.oid); err != nil {
			return err
		}
		if err := checkOwnsNothing(ctx, conn, dial, name, r.oid); err != nil {
			return err
		}
		databases, err := dependentDatabases(ctx, conn, r.oid)
		if err != nil {
			return err
		}
		for _, d := range append(databases, maintenanceDB) { // shared objects last
			err := dial.withConn(ctx, d, func(conn *pgx.Conn) error {
				sql, err := transferDefaultsSQL(ctx, conn, r.oid)
				if err == nil {
					_, err = conn.Exec(ctx, DefaultSearchPath+strings.Join(append(sql, "DROP OWNED BY "+quoteIdent(name)), "; "))
				}
				if err == nil && len(sql) > 0 { // the database has a new owner
					err = pgx.BeginFunc(ctx, conn, func(pgx.Tx) error {
						return cmp.Or(ExecListed(ctx, conn, shareWithOwnerSQL), ExecListed(ctx, conn, shareFutureSQL, name))
					})
				}
				return err
			})
			if err != nil {
				return fmt.Errorf("revoke the privileges of %s in database %s: %w", name, d, err)
			}
		}
		if _, err := conn.Exec(ctx, "DROP ROLE "+quoteIdent(name)); err != nil {
			return fmt.Errorf("drop user %s: %w", name, err)
		}
		return nil
	}()
	if err != nil && r.login {
		_, undoErr := conn.Exec(context.WithoutCancel(ctx), "ALTER ROLE "+quoteIdent(name)+" LOGIN")
		return errors.Join(err, undoErr)
	}
	return err
}

// transferDefaultsSQL returns statements that copy a former database owner's default privileges to the current owner, so users
// keep the access to future tables that [CreateUser] granted. A role with an explicit CONNECT grant is not a former owner and
// yields no statements.
func transferDefaultsSQL(ctx context.Context, conn *pgx.Conn, formerOwner uint32) ([]string, error) {
	return queryStrings(ctx, conn, `
WITH d AS (SELECT datdba, datacl FROM pg_database WHERE datname = current_database()),
  let_in AS (SELECT c.grantee FROM d, aclexplode(d.datacl) c WHERE c.privilege_type = 'CONNECT')
SELECT format('ALTER DEFAULT PRIVILEGES FOR ROLE %I GRANT %s ON %s TO %I', pg_get_userbyid(d.datdba), x.privilege_type,
  CASE a.defaclobjtype WHEN 'r' THEN 'TABLES' WHEN 'n' THEN 'SCHEMAS' ELSE 'SEQUENCES' END, g.rolname)
FROM d, pg_default_acl a, aclexplode(a.defaclacl) x JOIN pg_roles g ON g.oid = x.grantee
WHERE a.defaclrole = $1 AND a.defaclnamespace = 0 AND a.defaclobjtype IN ('r', 'S', (SELECT 'n'::"char" FROM pg_roles WHERE oid = d.datdba AND NOT rolsuper))
  AND x.grantee IN (SELECT grantee FROM let_in) AND $1 NOT IN (SELECT grantee FROM let_in)`, formerOwner)
}
