package sqladmin

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

// role describes a role of the server. acts_as.go explains further logins.
type role struct {
	oid           uint32
	canLogIn      bool
	superuser     bool
	actsAs        string   // the user of which this role is a further login, or ""
	furtherLogins []string // the logins that act as this role
}

// canLogInSQL is a condition on a row of pg_authid. It is false after [DropUser] has removed only the login, which leaves a
// connection limit of 0 and no password.
const canLogInSQL = "(rolcanlogin AND (rolconnlimit <> 0 OR rolpassword IS NOT NULL))"

// roleSQL selects the fields of [role] for the role named $1.
const roleSQL = withActing + `
SELECT oid,
	` + canLogInSQL + ` AS can_log_in,
	rolsuper,
	coalesce((SELECT target FROM acting WHERE login = rolname), '') AS acts_as,
	ARRAY(SELECT login FROM acting WHERE target = rolname ORDER BY login) AS further_logins
FROM pg_authid
WHERE rolname = $1`

// lookupRole returns a [Refusal] if the role does not exist.
func lookupRole(ctx context.Context, conn *pgx.Conn, name string) (role, error) {
	var r role
	err := conn.QueryRow(ctx, roleSQL, name).Scan(&r.oid, &r.canLogIn, &r.superuser, &r.actsAs, &r.furtherLogins)
	if errors.Is(err, pgx.ErrNoRows) {
		return r, refuse("there is no user %q: see pgha user list, or create it with pgha user create %s", name, name)
	}
	if err != nil {
		return r, fmt.Errorf("look up user %s: %w", name, err)
	}
	return r, nil
}

// SetPassword changes a user's password. Open sessions stay connected.
func SetPassword(ctx context.Context, dial Dial, name, verifier string) error {
	if err := checkVerifier(verifier); err != nil {
		return &Refusal{err.Error()}
	}
	return withLoginRole(ctx, dial, name, func(conn *pgx.Conn) error {
		if err := checkNotLDAPUser(ctx, conn, name); err != nil {
			return err
		}
		if _, err := conn.Exec(ctx, fmt.Sprintf("ALTER ROLE %s PASSWORD '%s'", quoteIdent(name), verifier)); err != nil {
			return fmt.Errorf("set password of %s: %w", name, err)
		}
		return nil
	})
}

// CanLogIn returns a [Refusal] if the user does not exist or is a group role.
func CanLogIn(ctx context.Context, dial Dial, name string) error {
	return withLoginRole(ctx, dial, name, func(*pgx.Conn) error { return nil })
}

// withLoginRole calls do after checking that the role can log in.
func withLoginRole(ctx context.Context, dial Dial, name string, do func(*pgx.Conn) error) error {
	if err := CheckRole(name); err != nil {
		return &Refusal{err.Error()}
	}
	return dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		r, err := lookupRole(ctx, conn, name)
		if err != nil {
			return err
		}
		if !r.canLogIn && len(r.furtherLogins) > 0 {
			return refuse("%q has no login of its own: use %s", name, strings.Join(r.furtherLogins, " or "))
		}
		if !r.canLogIn {
			return refuse("%q is a group role and cannot log in", name)
		}
		return do(conn)
	})
}
