package sqladmin

import (
	"cmp"
	"context"

	"github.com/jackc/pgx/v5"
)

// actingLogins defines acting: each login whose sessions start in the role of another user, the target.
const actingLogins = `acting AS (SELECT l.rolname::text AS login, t.rolname::text AS target, t.oid AS target_oid
	FROM pg_db_role_setting CROSS JOIN unnest(setconfig) setting JOIN pg_roles l ON l.oid = setrole JOIN pg_roles t ON setting = 'role=' || t.rolname
	WHERE setdatabase = 0 AND l.rolcanlogin AND l.oid <> t.oid AND pg_has_role(l.oid, t.oid, 'MEMBER'))`

func checkActsAs(ctx context.Context, dial Dial, u NewUser) error {
	if u.Database != "" || u.Monitor || u.CreateDB {
		return refuse("a login with --acts-as has exactly the rights of that user: omit --db, --monitor and --createdb")
	}
	if CheckRole(u.ActsAs) != nil {
		return refuse("%q is not an application user: see pgha user list", u.ActsAs)
	}
	return dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		r, err := lookupRole(ctx, conn, u.ActsAs)
		switch {
		case r.superuser:
			return refuse("%q is a superuser, not an application user: see pgha user list", u.ActsAs)
		case r.actsAs != "":
			return refuse("%q is itself a login of %s: use --acts-as %s", u.ActsAs, r.actsAs, QuoteShell(r.actsAs))
		}
		return cmp.Or(err, checkNotLDAPUser(ctx, conn, u.ActsAs)) // a stored password would bypass the directory
	})
}

// actAs makes the target the default role of u, to which RESET ROLE, DISCARD ALL and the pooler's reset return.
//
// PostgreSQL applies only the settings of the role that logs in, so u gets a copy of the target's. The rows are copied in the catalog,
// because ALTER ROLE would quote a list such as search_path a second time.
func actAs(ctx context.Context, conn *pgx.Conn, u NewUser) error {
	name, target := quoteIdent(u.Name), quoteIdent(u.ActsAs)
	_, err := conn.Exec(ctx, `INSERT INTO pg_db_role_setting SELECT setdatabase, $1::text::regrole, setconfig FROM pg_db_role_setting
		WHERE setrole = $2::text::regrole`, name, target)
	if err != nil {
		return err
	}
	return execAll(ctx, conn, "GRANT "+target+" TO "+name, "ALTER ROLE "+name+" SET role = "+target)
}
