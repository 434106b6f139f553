package sqladmin

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"slices"

	"github.com/jackc/pgx/v5"
)

// LDAPRole is the role whose direct members, except superusers, authenticate against the directory.
const LDAPRole = "pgha_ldap"

// ldapUsersSQL selects the names of the LDAP users.
const ldapUsersSQL = `SELECT u.rolname FROM pg_auth_members m JOIN pg_roles g ON g.oid = m.roleid JOIN pg_roles u ON u.oid = m.member
WHERE g.rolname = '` + LDAPRole + `' AND NOT u.rolsuper`

// ldapNamePattern allows the usual names of a directory, such as jane.doe.
var ldapNamePattern = regexp.MustCompile(`^[\pL\pN_][\pL\pN_.@-]*$`)

// LDAPUsers returns the sorted names of the LDAP users.
func LDAPUsers(ctx context.Context, conn *pgx.Conn) ([]string, error) {
	return queryStrings(ctx, conn, ldapUsersSQL+" ORDER BY 1")
}

// CheckLDAPUser runs the checks of [AddLDAPUser] without making changes, and reports whether the user exists.
func CheckLDAPUser(ctx context.Context, dial Dial, u NewUser) (exists bool, err error) {
	if err := CheckRole(u.Name); err != nil {
		return false, &Refusal{err.Error()}
	}
	if !ldapNamePattern.MatchString(u.Name) {
		return false, refuse("%q is not a valid user name: use letters, digits, _, -, . and @", u.Name)
	}
	var r role
	err = dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) (err error) {
		r, err = lookupRole(ctx, conn, u.Name)
		return err
	})
	exists = err == nil
	switch {
	case !exists && !errors.As(err, new(*Refusal)):
		return false, err
	case exists && (r.superuser || !r.canLogIn):
		return true, refuse("%q is a superuser or a group role, which never logs in through LDAP: choose another name", u.Name)
	case exists && (u.Database != "" || u.ReadOnly):
		return true, refuse("user %q already exists and keeps its privileges: omit --db and --read-only", u.Name)
	case u.Database != "":
		return false, checkDatabaseUsable(ctx, dial, u.Database)
	case u.ReadOnly:
		return false, refuse("a read-only user needs a database: add --db NAME")
	}
	return exists, nil
}

// AddLDAPUser makes u an LDAP user without a stored password. It creates a missing user as [CreateUser] does.
func AddLDAPUser(ctx context.Context, dial Dial, u NewUser) error {
	exists, err := CheckLDAPUser(ctx, dial, u)
	if err != nil {
		return err
	}
	return dial.withConn(ctx, cmp.Or(u.Database, maintenanceDB), func(conn *pgx.Conn) error {
		return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
			if !exists {
				if err := createUser(ctx, conn, u); err != nil {
					return err
				}
			}
			const createRole = "DO $$BEGIN CREATE ROLE " + LDAPRole + "; EXCEPTION WHEN duplicate_object THEN END$$; "
			name := quoteIdent(u.Name)
			_, err := tx.Exec(ctx, createRole+"GRANT "+LDAPRole+" TO "+name+"; ALTER ROLE "+name+" PASSWORD NULL")
			return err
		})
	})
}

// checkNotLDAPUser refuses a user whose stored password would have no effect.
func checkNotLDAPUser(ctx context.Context, conn *pgx.Conn, name string) error {
	users, err := LDAPUsers(ctx, conn)
	if slices.Contains(users, name) {
		return refuse("%q logs in with the password in the LDAP directory: change it there, or first run pgha psql -c 'REVOKE %s FROM %s'",
			name, LDAPRole, quoteIdent(name))
	}
	return err
}
