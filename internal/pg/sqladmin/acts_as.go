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

// copySettingsSQL gives the role $1 the settings of $2. Four parameters are lists of quoted names, which ALTER ROLE takes one by one.
const copySettingsSQL = `SELECT format('ALTER ROLE %I %s SET %I = %s', $1::text, 'IN DATABASE ' || quote_ident(datname), name, coalesce(
	(SELECT string_agg(quote_literal(coalesce(replace(item[1], '""', '"'), item[2])), ', ' ORDER BY n)
		FROM regexp_matches(value, '"((?:[^"]|"")*)"|([^", ]+)', 'g') WITH ORDINALITY items(item, n)
		WHERE name IN ('search_path', 'temp_tablespaces', 'local_preload_libraries', 'session_preload_libraries')), quote_literal(value)))
FROM pg_db_role_setting JOIN pg_roles r ON r.oid = setrole LEFT JOIN pg_database d ON d.oid = setdatabase,
	unnest(setconfig) setting, split_part(setting, '=', 1) name, substr(setting, length(name) + 2) value WHERE rolname = $2`

// copyLimitSQL gives the role $1 the connection limit of $2. If the login of $2 was dropped, its newest further login has the limit.
const copyLimitSQL = "WITH " + actingLogins + ` SELECT format('ALTER ROLE %I CONNECTION LIMIT %s', $1::text, rolconnlimit)
FROM pg_roles LEFT JOIN acting ON login = rolname WHERE $2::text IN (rolname::text, target) AND rolconnlimit <> 0
ORDER BY target NULLS FIRST, oid DESC LIMIT 1`

// actAs makes the target the default role of u, to which RESET ROLE, DISCARD ALL and the pooler's reset return.
//
// PostgreSQL applies only the settings and the connection limit of the role that logs in, so u gets a copy of the target's.
func actAs(ctx context.Context, conn *pgx.Conn, u NewUser) error {
	for _, query := range []string{copyLimitSQL, copySettingsSQL} {
		if err := ExecListed(ctx, conn, query, u.Name, u.ActsAs); err != nil {
			return err
		}
	}
	name, target := quoteIdent(u.Name), quoteIdent(u.ActsAs)
	return execAll(ctx, conn, "GRANT "+target+" TO "+name, "ALTER ROLE "+name+" SET role = "+target)
}
