package dbimport

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/internal/pg/sqladmin"
)

// createDatabase uses the import's unique name until the OID is recorded. The connection limit admits only superusers.
func (j *job) createDatabase(ctx context.Context) error {
	options, err := value[string](ctx, j.src, `SELECT concat(
		format('OWNER %s ENCODING %L LC_COLLATE %L LC_CTYPE %L', datdba::regrole, getdatabaseencoding(),
			coalesce(nullif($2, ''), datcollate), coalesce(nullif($2, ''), datctype)),
		CASE WHEN v->>'datlocprovider' = 'i' THEN ' LOCALE_PROVIDER icu ICU_LOCALE '
			WHEN v->>'datlocprovider' = 'b' THEN ' LOCALE_PROVIDER builtin BUILTIN_LOCALE ' WHEN $1 THEN ' LOCALE_PROVIDER libc' END,
		quote_literal(coalesce(v->>'datlocale', v->>'daticulocale')), ' ICU_RULES ' || quote_literal(v->>'daticurules'))
		FROM pg_database d, to_jsonb(d) v WHERE datname = current_database()`, majorOf(j.control) >= 15, j.Locale)
	if err != nil {
		return err
	}
	if err := execute(ctx, j.control, "CREATE DATABASE "+j.Name+" TEMPLATE template0 CONNECTION LIMIT 0 "+options); err != nil {
		return fmt.Errorf("create the database: %w", err)
	}
	j.OID, err = value[uint32](ctx, j.control, "SELECT oid FROM pg_database WHERE datname = $1", j.Name)
	if err != nil {
		return err
	}
	if err := j.save(ctx); err != nil {
		return err
	}
	return execute(ctx, j.control, "ALTER DATABASE "+j.Name+" RENAME TO "+ident(j.Database))
}

// access is the part of the source's state with which operators stop an application.
type access struct {
	ConnLimit   int      `json:"connection_limit"`
	Grants      []string `json:"grants"`       // on the database, such as "CONNECT TO app"
	AdmitsLogin bool     `json:"admits_login"` // a login other than superusers and the import's user has the privilege CONNECT
	ReadOnly    []string `json:"read_only"`    // the roles with a read-only default
	Writers     []string `json:"writers"`      // those of them that may change a table
}

const accessSQL = withSettings + `, limited AS (SELECT DISTINCT r.oid, rolname FROM setting JOIN pg_roles r ON r.oid = setrole
	WHERE name = '` + readOnlySetting + `' AND value::boolean)
SELECT json_build_object('connection_limit', datconnlimit,
	'grants', ARRAY(SELECT concat(privilege_type, ' TO ', coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'),
		CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END) FROM aclexplode(coalesce(datacl, acldefault('d', datdba)))),
	'admits_login', EXISTS (SELECT FROM pg_roles r WHERE rolcanlogin AND NOT rolsuper AND rolname <> current_user AND rolname !~ '^pgha_'
		AND has_database_privilege(r.oid, d.oid, 'CONNECT')),
	'read_only', ARRAY(SELECT rolname FROM limited),
	'writers', ARRAY(SELECT rolname FROM limited l WHERE EXISTS (SELECT FROM pg_class c WHERE c.oid >= 16384 AND relkind IN ('r', 'p')
		AND has_table_privilege(l.oid, c.oid, 'INSERT, UPDATE, DELETE'))))
FROM pg_database d WHERE datname = current_database()`

const readOnlySetting = "default_transaction_read_only"

// lockOut begins the note about a restriction that the new database does not get.
const lockOut = "left out, because it serves to stop the application: "

// decideAccess returns the access for the new database: that of now, without a lock-out. start is nil if the earlier state is unknown.
func decideAccess(start *access, now access) (result access, notes []string) {
	if start == nil {
		start = &access{Grants: now.Grants}
	}
	result = now
	if now.ConnLimit == 0 {
		result.ConnLimit = start.ConnLimit
		if start.ConnLimit == 0 {
			result.ConnLimit = -1
		}
		notes = append(notes, lockOut+"the database's connection limit of 0")
	}
	revoked := slices.DeleteFunc(slices.Clone(start.Grants), func(g string) bool { return slices.Contains(now.Grants, g) })
	if len(revoked) > 0 && start.AdmitsLogin && !now.AdmitsLogin {
		result.Grants = slices.Concat(now.Grants, revoked)
		notes = append(notes, lockOut+"the revocation of "+list(revoked))
	} else if len(revoked) > 0 {
		notes = append(notes, "as on the source, the database no longer grants "+list(revoked))
	}
	result.ReadOnly = slices.DeleteFunc(slices.Clone(now.ReadOnly), func(role string) bool {
		stopsWrites := slices.Contains(now.Writers, role) && !slices.Contains(start.ReadOnly, role)
		if stopsWrites {
			notes = append(notes, lockOut+"the read-only default of role "+role)
		}
		return stopsWrites
	})
	return result, notes
}

// readAccess returns the access that the new database and the roles should have now.
func (j *job) readAccess(ctx context.Context) (access, []string, error) {
	now, err := value[access](ctx, j.src, accessSQL)
	result, notes := decideAccess(j.Access, now)
	return result, notes, err
}

// keeps reports whether a role's setting is copied, and is no part of a lock-out.
func (a access) keeps(role string, s setting) bool {
	isOn := slices.Contains([]string{"on", "true", "t", "yes", "y", "1"}, strings.ToLower(s.Value))
	return s.Name != readOnlySetting || !isOn || slices.Contains(a.ReadOnly, role)
}

// copyProperties copies the database's privileges, comment and settings. pg_restore does so only under the original name.
func (j *job) copyProperties(ctx context.Context) error {
	a, notes, err := j.readAccess(ctx)
	if err != nil {
		return err
	}
	for _, text := range notes {
		j.note("%s", text)
	}
	j.ConnLimit = a.ConnLimit
	comment, err := value[string](ctx, j.src, "SELECT quote_nullable(shobj_description("+thisDatabase+", 'pg_database'))")
	if err != nil {
		return err
	}
	database := "DATABASE " + ident(j.Database)
	// An earlier attempt may have granted more.
	script, err := column[string](ctx, j.dst, `SELECT DISTINCT format('REVOKE ALL ON DATABASE %I FROM %s', datname,
		coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC')) FROM pg_database, aclexplode(coalesce(datacl, acldefault('d', datdba)))
		WHERE datname = current_database() AND grantee::regrole::text !~ '^(pgha_|`+sqladmin.AccessRole+`$)'`)
	if err != nil {
		return err
	}
	script = append(script, "COMMENT ON "+database+" IS "+comment)
	for _, grant := range a.Grants {
		script = append(script, "GRANT "+strings.Replace(grant, " TO ", " ON "+database+" TO ", 1))
	}
	return pgx.BeginFunc(ctx, j.dst, func(tx pgx.Tx) error {
		if err := execute(ctx, tx.Conn(), script...); err != nil {
			return fmt.Errorf("copy the database's privileges: %w", err)
		}
		return j.copyDefaults(ctx, tx, a)
	})
}

// copyDefaults copies the settings of the database and of the roles in it. A role that the import has not created keeps its
// defaults in other databases, so it gets those of its namesake only in this one.
func (j *job) copyDefaults(ctx context.Context, tx pgx.Tx, a access) error {
	d, err := j.readSettings(ctx)
	if err != nil {
		return err
	}
	database := "DATABASE " + ident(j.Database)
	for _, name := range j.Applied {
		if err := execute(ctx, tx.Conn(), "ALTER "+database+" RESET "+ident(name)); err != nil {
			return err
		}
	}
	for _, s := range slices.Concat(d.server, d.own) {
		if a.keeps("", s) {
			j.applySetting(ctx, tx, database, s)
		} else {
			j.note(lockOut+"the database's read-only default (%s)", s.Name)
		}
	}
	plan, err := j.planRoles(ctx)
	if err != nil {
		return err
	}
	all, err := structs[struct{ Role, Name, Value string }](ctx, j.src, withSettings+`SELECT rolname, name, value
		FROM setting JOIN pg_roles r ON r.oid = setrole WHERE setdatabase <> 0 OR rolname = ANY ($1) ORDER BY setdatabase, 1, 2`, plan.existing)
	for _, r := range all {
		s := setting{r.Name, r.Value}
		switch {
		case isReserved(r.Role):
			j.note("the setting %s of role %s is left out: that role is reserved", s.Name, r.Role)
		case a.keeps(r.Role, s):
			j.applySetting(ctx, tx, "ROLE "+ident(r.Role)+" IN "+database, s)
		}
	}
	return err
}
