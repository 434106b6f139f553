package extension

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/internal/pg/sqladmin"
)

// member is an extension, or one that it requires.
type member struct {
	name, schema string
	installed    bool
}

func (m member) isInPublic() bool { return m.schema == "public" }

// resolve appends the extensions that name requires and then name itself. A new one goes into schema, unless it dictates another.
func resolve(ctx context.Context, conn *pgx.Conn, list []member, name, schema string) ([]member, error) {
	if err := refuseSuperuserOnly(name); err != nil || slices.ContainsFunc(list, func(m member) bool { return m.name == name }) {
		return list, err
	}
	m := member{name: name}
	var requires []string
	err := conn.QueryRow(ctx, `SELECT coalesce(nspname, schema, $2), e.oid IS NOT NULL, requires::text[]
		FROM pg_available_extensions a JOIN pg_available_extension_versions v ON (v.name, version) = (a.name, default_version)
		LEFT JOIN pg_extension e ON extname = a.name LEFT JOIN pg_namespace n ON n.oid = extnamespace WHERE a.name = $1`,
		name, cmp.Or(recipes[name].schema, schema, "public")).Scan(&m.schema, &m.installed, &requires)
	if errors.Is(err, pgx.ErrNoRows) {
		err = refuse("the primary lacks the extension %s: name its package with --package", name)
	}
	for _, required := range requires {
		if err == nil {
			list, err = resolve(ctx, conn, list, required, schema)
		}
	}
	return append(list, m), err
}

// limitLockWaits matters because the application's statements queue behind a waiting one.
const limitLockWaits = "SET LOCAL lock_timeout = '5s'"

func createAndGrant(ctx context.Context, conn *pgx.Conn, in api.ExtensionRequest, owner string) error {
	return changeAndGrant(ctx, conn, in, owner, func(members []member) error {
		if members[len(members)-1].installed {
			return nil
		}
		return guardScripts(ctx, conn, members, func() error { return create(ctx, conn, members) })
	})
}

// changeAndGrant does all or nothing, provided that the caller closes conn after an error.
func changeAndGrant(ctx context.Context, conn *pgx.Conn, in api.ExtensionRequest, owner string, change func([]member) error) error {
	if _, err := conn.Exec(ctx, "BEGIN;"+limitLockWaits); err != nil {
		return err
	}
	members, err := resolve(ctx, conn, nil, in.Name, in.Schema)
	if err == nil {
		err = change(members)
	}
	for _, m := range members {
		if err == nil {
			err = grant(ctx, conn, m, owner, in.Schema)
		}
	}
	if err == nil {
		_, err = conn.Exec(ctx, "COMMIT")
	}
	return err
}

// execAndReset runs statements that run foreign code: a script or event triggers. That code can change the session's settings, and
// with its search_path, later statements would call the users' functions.
func execAndReset(ctx context.Context, conn *pgx.Conn, sql string) error {
	_, err := conn.Exec(ctx, sql+";"+pgsession.Script()+limitLockWaits)
	return err
}

// checkTopologyPath refuses postgis_topology unless the database's search path has PostGIS. The script switches to that path halfway,
// and the extension's functions need it too.
func checkTopologyPath(ctx context.Context, conn *pgx.Conn, members []member) error {
	if members[len(members)-1].name != "postgis_topology" {
		return nil
	}
	postgis := members[0].schema
	var remedy string
	err := conn.QueryRow(ctx, `SELECT format('ALTER DATABASE %I SET search_path = %s, %I', current_database(), reset_val, $1::text)
		FROM pg_settings WHERE name = 'search_path' AND $1 <> ALL (regexp_split_to_array(replace(reset_val, '"', ''), ' *, *'))`,
		postgis).Scan(&remedy)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	return cmp.Or(err, refuse("postgis_topology needs the schema %s in the database's search_path. As the owner, first run: %s",
		postgis, api.Printable(remedy)))
}

// create creates the members that are not installed, in the open transaction of conn.
func create(ctx context.Context, conn *pgx.Conn, members []member) error {
	for _, m := range members {
		if m.installed {
			continue
		}
		// The check follows the creation, so that no user can create the schema in between.
		if m.schema != "pg_catalog" {
			if err := execAndReset(ctx, conn, "CREATE SCHEMA IF NOT EXISTS "+quote(m.schema)); err != nil {
				return err
			}
		}
		if err := checkExposure(ctx, conn, members); err != nil {
			return err
		}
		for _, sql := range []string{"CREATE EXTENSION " + quote(m.name) + " SCHEMA " + quote(m.schema), recipes[m.name].setUp} {
			if err := execAndReset(ctx, conn, sql); err != nil {
				return err
			}
		}
	}
	return nil
}

// configTables is a FROM clause with the tables of the extension $1 whose rows pg_dump reads, as c.
const configTables = " FROM pg_extension JOIN pg_class c ON c.oid = ANY(extconfig) WHERE extname = $1"

// grant gives owner the rights of m's recipe, and the use of m's schema if the operator has chosen it. The database's other
// users get their share.
func grant(ctx context.Context, conn *pgx.Conn, m member, owner, chosenSchema string) error {
	r := recipes[m.name]
	var tables string
	var usable bool
	err := conn.QueryRow(ctx,
		"SELECT coalesce(string_agg(c.oid::regclass::text, ', '), ''), has_schema_privilege($2::name, $3::text, 'USAGE')"+configTables,
		m.name, owner, m.schema).Scan(&tables, &usable)
	if err != nil {
		return err
	}
	if m.schema == chosenSchema || m.schema == "public" && !usable { // a dropped public is created again without privileges
		r.grant += "; GRANT USAGE ON SCHEMA {schema} TO {owner}"
	}
	sql := strings.NewReplacer("{owner}", quote(owner), "{schema}", quote(m.schema)).Replace(r.grant)
	if r.config != "" && tables != "" {
		sql += "; GRANT " + r.config + " ON " + tables + " TO " + quote(owner)
	}
	if err := execAndReset(ctx, conn, sql); err != nil {
		return err
	}
	return sqladmin.ShareExtension(ctx, conn, m.name)
}

// undumpableSQL lists the tables of the extension $1 at which a pg_dump by the role $2 fails.
const undumpableSQL = "SELECT coalesce(string_agg(c.oid::regclass::text, ', '), '')" + configTables + ` AND NOT (
	has_table_privilege($2::name, c.oid, 'SELECT') AND has_schema_privilege($2::name, relnamespace, 'USAGE')
	AND (NOT relrowsecurity OR pg_has_role($2::name, relowner, 'USAGE')))`

func quote(name string) string { return pgx.Identifier{name}.Sanitize() }
