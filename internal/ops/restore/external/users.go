package external

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/pg/patroni"
)

// Users describes the application's roles that can log in, by name.
type Users map[string]struct {
	Password string   // a hash of the verifier; "" without a valid password
	Rights   []string // attributes, and direct and indirect memberships
}

const usersSQL = `WITH RECURSIVE granted (member, role) AS (
	SELECT oid, oid FROM pg_authid WHERE rolcanlogin AND rolname <> ALL ($1::text[]) AND rolname NOT LIKE 'pgha\_%'
	UNION SELECT g.member, m.roleid FROM granted g JOIN pg_auth_members m ON m.member = g.role),
rights AS (
	SELECT member, array_agg(name) AS names FROM granted JOIN pg_authid ON oid = role, LATERAL (VALUES (quote_ident(rolname), true),
		('SUPERUSER', rolsuper), ('CREATEROLE', rolcreaterole), ('CREATEDB', rolcreatedb), ('REPLICATION', rolreplication),
		('BYPASSRLS', rolbypassrls)) r (name, held)
	WHERE held GROUP BY member)
SELECT coalesce(json_object_agg(quote_ident(rolname), json_build_object('Rights', names,
	'Password', CASE WHEN coalesce(rolvaliduntil > now(), true) THEN sha256(textsend(rolpassword)) END)), '{}')
FROM rights JOIN pg_authid ON oid = member`

// ReadUsers omits pgha's own roles, whose passwords it sets again.
func ReadUsers(ctx context.Context, conn *pgx.Conn) (users Users, err error) {
	err = conn.QueryRow(ctx, usersSQL, []string{patroni.Superuser, patroni.ReplicationUser, patroni.RewindUser}).Scan(&users)
	return users, err
}

// RevivedAccess returns warnings that name every user who has gained access by a restore. nil means that the users are unknown.
func RevivedAccess(former, restored Users) (warnings []string) {
	if former == nil || restored == nil {
		return []string{"dropped users and old passwords may work again, and pgha could not compare them: check pgha user list"}
	}
	var logins, passwords, rights []string
	for _, name := range slices.Sorted(maps.Keys(restored)) {
		now := restored[name]
		before, existed := former[name]
		if !existed {
			logins = append(logins, name)
			continue
		}
		if now.Password != "" && now.Password != before.Password {
			passwords = append(passwords, name)
		}
		gained := slices.DeleteFunc(slices.Clone(now.Rights), func(right string) bool { return slices.Contains(before.Rights, right) })
		slices.Sort(gained)
		if len(gained) > 0 {
			rights = append(rights, fmt.Sprintf("%s (%s)", name, strings.Join(slices.Compact(gained), ", ")))
		}
	}
	warn := func(fact string, names []string, remedy string) {
		if len(names) > 0 {
			warnings = append(warnings, fact+": "+api.Printable(strings.Join(names, ", "))+"; "+remedy)
		}
	}
	warn("these users can log in again", logins, "to remove one: pgha user drop NAME")
	warn("these users have an earlier password again", passwords, "to replace it: pgha user passwd NAME")
	warn("these users have revoked rights again", rights, "repeat the REVOKE or ALTER ROLE")
	return warnings
}
