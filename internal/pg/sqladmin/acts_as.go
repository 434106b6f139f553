package sqladmin

import (
	"context"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/remedy"
)

// A further login (pgha user create --acts-as) is a role with its own password whose sessions work as another user, the target.
// Applications can thus move to a new password while the old one still works, and their objects keep one owner.

// withActing begins a query with the table "acting", which has a row for each further login. Such a login is a member of its
// target, and has the setting role=TARGET for all databases.
const withActing = `WITH acting AS (
	SELECT l.rolname::text AS login, t.rolname::text AS target, t.oid AS target_oid
	FROM pg_db_role_setting s
	CROSS JOIN unnest(s.setconfig) AS setting
	JOIN pg_roles l ON l.oid = s.setrole
	JOIN pg_roles t ON setting = 'role=' || t.rolname
	WHERE s.setdatabase = 0 AND l.rolcanlogin AND l.oid <> t.oid AND pg_has_role(l.oid, t.oid, 'MEMBER')
)`

// checkActsAs returns a [Refusal] if u cannot become a further login of u.ActsAs.
func checkActsAs(ctx context.Context, dial Dial, u NewUser) error {
	if u.Database != "" || u.Monitor || u.CreateDB {
		return refuse("a login with --acts-as has exactly the rights of that user: omit --db, --monitor and --createdb")
	}
	if CheckRole(u.ActsAs) != nil {
		return refuse("%q is not an application user: see pgha user list", u.ActsAs)
	}
	return dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		target, err := lookupRole(ctx, conn, u.ActsAs)
		switch {
		case err != nil:
			return err
		case target.superuser:
			return refuse("%q is a superuser, not an application user: see pgha user list", u.ActsAs)
		case target.actsAs != "":
			return refuse("%q is itself a login of %s: use --acts-as %s", u.ActsAs, target.actsAs, remedy.Quote(target.actsAs))
		}
		return checkNotLDAPUser(ctx, conn, u.ActsAs) // the new login's stored password would bypass the LDAP directory
	})
}

// actAs makes u a further login of u.ActsAs. The target becomes its default role, to which RESET ROLE, DISCARD ALL and the pooler's
// reset return.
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

// copyLimitSQL selects the statement that gives the role $1 the connection limit of the role $2. If the login of $2 was dropped,
// its limit is 0, and the limit of its newest further login is used instead.
const copyLimitSQL = withActing + `
SELECT format('ALTER ROLE %I CONNECTION LIMIT %s', $1::text, r.rolconnlimit)
FROM pg_roles r
LEFT JOIN acting ON acting.login = r.rolname
WHERE $2::text IN (r.rolname::text, acting.target) AND r.rolconnlimit <> 0
ORDER BY acting.target NULLS FIRST, r.oid DESC
LIMIT 1`

// copySettingsSQL selects the statements that give the role $1 the settings of the role $2.
//
// "settings" splits each stored name=value. Its datname is NULL if the setting applies to all databases, and format then omits the
// clause IN DATABASE.
//
// Most values become one literal. But four parameters hold a list of names, such as `"$user", public`, and ALTER ROLE needs a literal
// for each name. "list" has these literals, or NULL for any other parameter. Its pattern matches a name in double quotes (item[1]) or
// a bare name (item[2]).
const copySettingsSQL = `WITH settings AS (
	SELECT d.datname, name, value
	FROM pg_db_role_setting s
	JOIN pg_roles r ON r.oid = s.setrole
	LEFT JOIN pg_database d ON d.oid = s.setdatabase
	CROSS JOIN unnest(s.setconfig) AS setting
	CROSS JOIN split_part(setting, '=', 1) AS name
	CROSS JOIN substr(setting, length(name) + 2) AS value
	WHERE r.rolname = $2
)
SELECT format('ALTER ROLE %I %s SET %I = %s',
	$1::text, 'IN DATABASE ' || quote_ident(datname), name, coalesce(list.literals, quote_literal(value)))
FROM settings
CROSS JOIN LATERAL (
	SELECT string_agg(quote_literal(coalesce(replace(item[1], '""', '"'), item[2])), ', ' ORDER BY n) AS literals
	FROM regexp_matches(value, '"((?:[^"]|"")*)"|([^", ]+)', 'g') WITH ORDINALITY AS items(item, n)
	WHERE name IN ('search_path', 'temp_tablespaces', 'local_preload_libraries', 'session_preload_libraries')
) AS list`
