package dbimport

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/internal/pg/sqladmin"
)

type role struct {
	Name     string
	Login    bool
	Options  string
	Verifier string
	Used     bool // owns an object or has a privilege in the database
}

// rolesSQL omits the attributes that reach beyond the database: SUPERUSER, CREATEROLE and REPLICATION.
const rolesSQL = `SELECT rolname, rolcanlogin, concat_ws(' ', CASE WHEN NOT rolinherit THEN 'NOINHERIT' END,
	CASE WHEN rolcreatedb THEN 'CREATEDB' END, CASE WHEN rolbypassrls THEN 'BYPASSRLS' END,
	'CONNECTION LIMIT ' || rolconnlimit, 'VALID UNTIL ' || quote_literal(rolvaliduntil)),
	coalesce(substring(rolpassword, '^SCRAM-.*'), ''),
	oid = 10 OR oid IN (SELECT refobjid FROM pg_shdepend WHERE ` + thisDatabase + ` IN (dbid, objid))
FROM %s WHERE rolname !~ '^pg_' ORDER BY 1`

// newRoles returns the roles to create. A provider's role becomes a group without attributes, so that the dump can name it.
func (j *job) newRoles(ctx context.Context) (added []role, existing []string, err error) {
	all, err := structs[role](ctx, j.src, fmt.Sprintf(rolesSQL, "pg_authid"))
	if sqlState(err) != "" { // managed services hide the passwords
		all, err = structs[role](ctx, j.src, fmt.Sprintf(rolesSQL, "pg_roles"))
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read the source's roles: %w", err)
	}
	present, err := column[string](ctx, j.control, "SELECT rolname FROM pg_roles")
	for _, r := range all {
		switch exists := slices.Contains(present, r.Name); {
		case exists && r.Used:
			existing = append(existing, r.Name)
		case exists:
		case !providerPattern.MatchString(r.Name) && sqladmin.CheckRole(r.Name) == nil:
			added = append(added, r)
		case r.Used:
			added = append(added, role{Name: r.Name})
		}
	}
	return added, existing, err
}

func (j *job) createRoles(ctx context.Context) error {
	added, _, err := j.newRoles(ctx)
	if err != nil {
		return err
	}
	var names, script []string
	for _, r := range added {
		sql := "CREATE ROLE " + ident(r.Name) + " " + r.Options
		if r.Login {
			sql += " LOGIN PASSWORD " + literal(r.Verifier) // an empty string sets no password
		}
		names, script = append(names, r.Name), append(script, sql)
	}
	grants, err := structs[struct{ Group, Member, Options string }](ctx, j.src, `SELECT g.rolname, m.rolname, coalesce(
		' WITH ADMIN ' || bool_or(admin_option) || ', INHERIT ' || bool_or((to_jsonb(a)->>'inherit_option')::bool)
			|| ', SET ' || bool_or((to_jsonb(a)->>'set_option')::bool), CASE WHEN bool_or(admin_option) THEN ' WITH ADMIN OPTION' END, '')
		FROM pg_auth_members a JOIN pg_roles g ON g.oid = roleid JOIN pg_roles m ON m.oid = member
		WHERE m.rolname !~ '^pg_' GROUP BY 1, 2`)
	if err != nil {
		return err
	}
	for _, g := range grants {
		switch sql := "GRANT " + ident(g.Group) + " TO " + ident(g.Member) + g.Options; {
		case providerPattern.MatchString(g.Member) || sqladmin.CheckRole(g.Member) != nil:
		case slices.Contains(names, g.Group):
			script = append(script, sql)
		case !providerPattern.MatchString(g.Group):
			// An error means that a role is missing, so the membership is missing too.
			if has, _ := value[bool](ctx, j.control, "SELECT pg_has_role($1::name, $2::name, 'MEMBER')", g.Member, g.Group); !has {
				j.note("left out, because it could give access to the rest of this cluster: %s", sql)
			}
		}
	}
	// One transaction, because a repeated import does not change existing roles.
	return pgx.BeginFunc(ctx, j.control, func(tx pgx.Tx) error {
		if err := execute(ctx, tx.Conn(), script...); err != nil {
			return fmt.Errorf("create the roles: %w", err)
		}
		return j.copySettings(ctx, tx, "", "setdatabase = 0 AND rolname = ANY ($1)", names)
	})
}

var pathElementPattern = regexp.MustCompile(`"(?:[^"]|"")*"|[^,\s]+`)

// settingValue quotes a stored value for SET, which would read a quoted search path as one schema.
func settingValue(name, stored string) string {
	elements := pathElementPattern.FindAllString(stored, -1)
	if name != "search_path" || len(elements) == 0 {
		return literal(stored)
	}
	for i, e := range elements {
		elements[i] = literal(strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(e, `"`), `"`), `""`, `"`))
	}
	return strings.Join(elements, ", ")
}

// copySettings copies the rows of pg_db_role_setting that match where, and reports those that do not apply to this cluster.
func (j *job) copySettings(ctx context.Context, tx pgx.Tx, scope, where string, args ...any) error {
	all, err := structs[struct{ Role, Name, Value string }](ctx, j.src, `SELECT coalesce(quote_ident(rolname), 'ALL'),
		split_part(c, '=', 1), substr(c, strpos(c, '=') + 1)
		FROM pg_db_role_setting LEFT JOIN pg_roles r ON r.oid = setrole, unnest(setconfig) c WHERE `+where, args...)
	for _, s := range all {
		sql := "ALTER ROLE " + s.Role + scope + " SET " + ident(s.Name) + " = " + settingValue(s.Name, s.Value)
		if strings.Contains(s.Name, "tablespace") || strings.HasSuffix(s.Name, "_libraries") {
			j.note("the setting %s for %s is left out: it depends on the source's host", s.Name, s.Role)
		} else if s.Name == "default_transaction_read_only" && s.Role == "ALL" {
			j.note("left out, because it usually serves to stop writes to the source: %s", sql)
		} else if err := pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return execute(ctx, tx.Conn(), sql) }); err != nil {
			j.note("the setting %s for %s is left out: %v", s.Name, s.Role, err)
		}
	}
	return err
}

// createDatabase uses the import's unique name until the OID is recorded. The connection limit admits only superusers.
func (j *job) createDatabase(ctx context.Context) error {
	options, err := value[string](ctx, j.src, `SELECT concat(
		format('OWNER %s ENCODING %L LC_COLLATE %L LC_CTYPE %L', datdba::regrole, getdatabaseencoding(), datcollate, datctype),
		CASE WHEN v->>'datlocprovider' = 'i' THEN ' LOCALE_PROVIDER icu ICU_LOCALE '
			WHEN v->>'datlocprovider' = 'b' THEN ' LOCALE_PROVIDER builtin BUILTIN_LOCALE ' WHEN $1 THEN ' LOCALE_PROVIDER libc' END,
		quote_literal(coalesce(v->>'datlocale', v->>'daticulocale')), ' ICU_RULES ' || quote_literal(v->>'daticurules'))
		FROM pg_database d, to_jsonb(d) v WHERE datname = current_database()`, majorOf(j.control) >= 15)
	if err != nil {
		return err
	}
	if err := execute(ctx, j.control, "CREATE DATABASE "+j.Name+" TEMPLATE template0 CONNECTION LIMIT 0 "+options); err != nil {
		return fmt.Errorf("create the database: %w", err)
	}
	if j.OID, err = value[uint32](ctx, j.control, "SELECT oid FROM pg_database WHERE datname = $1", j.Name); err != nil {
		return err
	}
	if err := j.save(ctx); err != nil {
		return err
	}
	return execute(ctx, j.control, "ALTER DATABASE "+j.Name+" RENAME TO "+ident(j.Database))
}

// copyProperties copies the database's privileges, comment and settings. pg_restore does so only under the original name.
func (j *job) copyProperties(ctx context.Context) error {
	var script []string
	err := j.src.QueryRow(ctx, `SELECT datconnlimit, ARRAY[format('REVOKE ALL ON DATABASE %I FROM PUBLIC', $1::text),
		format('COMMENT ON DATABASE %I IS %L', $1, shobj_description(oid, 'pg_database'))] || ARRAY(
		SELECT format('GRANT %s ON DATABASE %I TO %s %s', privilege_type, $1, coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'),
			CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END) FROM aclexplode(coalesce(datacl, acldefault('d', datdba))))
		FROM pg_database WHERE datname = current_database()`, j.Database).Scan(&j.ConnLimit, &script)
	if err != nil {
		return err
	}
	return pgx.BeginFunc(ctx, j.dst, func(tx pgx.Tx) error {
		if err := execute(ctx, tx.Conn(), script...); err != nil {
			return fmt.Errorf("copy the database's privileges: %w", err)
		}
		return j.copySettings(ctx, tx, " IN DATABASE "+ident(j.Database), "setdatabase = "+thisDatabase)
	})
}
