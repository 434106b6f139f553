package extension

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/pgsession"
)

// member is an extension, or one that it requires.
type member struct {
	name, schema string
	installed    bool
}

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

// An extension's script runs as the superuser, and finds any function or operator that a user has put into its schema. It therefore
// runs in an empty schema that takes the place of public until the end of the transaction. No other session can see that schema.
// The name matters, because scripts write it into their functions.
const (
	replacePublic = "ALTER SCHEMA public RENAME TO pgha_aside; CREATE SCHEMA public"
	restorePublic = "ALTER SCHEMA public RENAME TO pgha_staging; ALTER SCHEMA pgha_aside RENAME TO public"
	// moveSQL lists the statements that move the extensions $2 from the schema $1 to public. An extension that is not relocatable
	// can move too, because its schema's name stays the same.
	moveSQL = `SELECT format('UPDATE pg_extension SET extrelocatable = true WHERE oid = %1$s; ALTER EXTENSION %2$I SET SCHEMA public;
		UPDATE pg_extension SET extrelocatable = %3$L WHERE oid = %1$s', oid, extname, extrelocatable)
		FROM pg_extension WHERE extnamespace = to_regnamespace($1) AND extname = ANY($2)`
	// exposedSQL reports whether a role other than a superuser can create objects in the schema $1, or owns any there.
	exposedSQL = `SELECT EXISTS (SELECT FROM pg_namespace n, pg_roles r WHERE nspname = $1 AND NOT rolsuper AND (r.oid = nspowner
		OR has_schema_privilege(r.oid, n.oid, 'CREATE') OR EXISTS (SELECT FROM pg_depend d JOIN pg_shdepend s USING (classid, objid)
		WHERE (d.refclassid, d.refobjid, s.refobjid, s.deptype) = (n.tableoid, n.oid, r.oid, 'o')
		AND classid <> 'pg_extension'::regclass AND dbid = (SELECT oid FROM pg_database WHERE datname = current_database()))))`
	// oddPathSQL finds a search path with more than names. Some scripts of PostGIS paste it into a statement.
	oddPathSQL = `SELECT EXISTS (SELECT FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) c
		WHERE datname = current_database() AND c ~ '^search_path=.*[;()]')`
)

// limitLockWaits matters because the application's statements queue behind a waiting one.
const limitLockWaits = "SET LOCAL lock_timeout = '5s'"

// createAndGrant does all or nothing, provided that the caller closes conn after an error.
func createAndGrant(ctx context.Context, conn *pgx.Conn, in api.ExtensionRequest, owner string) error {
	if _, err := conn.Exec(ctx, "BEGIN;"+limitLockWaits); err != nil {
		return err
	}
	members, err := resolve(ctx, conn, nil, in.Name, in.Schema)
	if err == nil && !members[len(members)-1].installed {
		err = create(ctx, conn, members)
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

// execWithoutTriggers runs sql without event triggers, which would record or reject changes that the database never keeps.
func execWithoutTriggers(ctx context.Context, conn *pgx.Conn, sql string) error {
	_, err := conn.Exec(ctx, "SET LOCAL session_replication_role = replica;"+sql+"; RESET session_replication_role")
	return err
}

// exchangePublic runs rename, which gives another schema the name public, and moves the members there from the former public.
func exchangePublic(ctx context.Context, conn *pgx.Conn, rename, former string, members []member) error {
	if err := execWithoutTriggers(ctx, conn, rename); err != nil {
		return err
	}
	var names []string
	for _, m := range members {
		names = append(names, m.name)
	}
	rows, _ := conn.Query(ctx, moveSQL, former, names) // CollectRows returns the error
	moves, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return err
	}
	return execWithoutTriggers(ctx, conn, strings.Join(moves, ";"))
}

// create creates the members that are not installed, in the open transaction of conn.
func create(ctx context.Context, conn *pgx.Conn, members []member) error {
	var oddPath bool
	if err := conn.QueryRow(ctx, oddPathSQL).Scan(&oddPath); err != nil || oddPath {
		return cmp.Or(err, refuse("the database's search_path has a semicolon or a parenthesis, which a script could run: correct it first"))
	}
	if !slices.ContainsFunc(members, func(m member) bool { return m.schema == "public" }) {
		return runScripts(ctx, conn, members)
	}
	if err := exchangePublic(ctx, conn, replacePublic, "pgha_aside", members); err != nil {
		return err
	}
	if err := runScripts(ctx, conn, members); err != nil {
		return err
	}
	if err := exchangePublic(ctx, conn, restorePublic, "pgha_staging", members); err != nil {
		return fmt.Errorf("%w\nTo keep the extension out of the schema public, use --schema", err)
	}
	return execWithoutTriggers(ctx, conn, "DROP SCHEMA pgha_staging")
}

func runScripts(ctx context.Context, conn *pgx.Conn, members []member) error {
	for _, m := range members {
		// The check follows the creation, so that no user can create the schema in between.
		if m.schema != "pg_catalog" {
			if _, err := conn.Exec(ctx, "CREATE SCHEMA IF NOT EXISTS "+quote(m.schema)); err != nil {
				return err
			}
		}
		var exposed bool
		if err := conn.QueryRow(ctx, exposedSQL, m.schema).Scan(&exposed); err != nil || exposed {
			return cmp.Or(err, refuse("users own or can create objects in the schema %s of %s, which the superuser could run while it "+
				"creates the extension: drop or rename that schema, or the users' objects in the extension", m.schema, m.name))
		}
		if !m.installed {
			// A script can change the session's settings. With its search_path, later statements would call the users' functions.
			resetSession := pgsession.Script() + limitLockWaits + ";"
			sql := "CREATE EXTENSION " + quote(m.name) + " SCHEMA " + quote(m.schema) + ";" + resetSession + recipes[m.name].setUp
			if _, err := conn.Exec(ctx, sql); err != nil {
				return err
			}
		}
	}
	return nil
}

// configTables is a FROM clause with the tables of the extension $1 whose rows pg_dump reads, as c.
const configTables = " FROM pg_extension JOIN pg_class c ON c.oid = ANY(extconfig) WHERE extname = $1"

// grant gives owner the rights of m's recipe, and the use of m's schema if the operator has chosen it.
func grant(ctx context.Context, conn *pgx.Conn, m member, owner, chosenSchema string) error {
	r := recipes[m.name]
	var tables string
	err := conn.QueryRow(ctx, "SELECT coalesce(string_agg(c.oid::regclass::text, ', '), '')"+configTables, m.name).Scan(&tables)
	if err != nil {
		return err
	}
	if m.schema == chosenSchema {
		r.grant += "; GRANT USAGE ON SCHEMA {schema} TO {owner}"
	}
	sql := strings.NewReplacer("{owner}", quote(owner), "{schema}", quote(m.schema)).Replace(r.grant)
	if r.config != "" && tables != "" {
		sql += "; GRANT " + r.config + " ON " + tables + " TO " + quote(owner)
	}
	_, err = conn.Exec(ctx, sql)
	return err
}

// undumpableSQL lists the tables of the extension $1 at which a pg_dump by the role $2 fails.
const undumpableSQL = "SELECT coalesce(string_agg(c.oid::regclass::text, ', '), '')" + configTables + ` AND NOT (
	has_table_privilege($2::name, c.oid, 'SELECT') AND has_schema_privilege($2::name, relnamespace, 'USAGE')
	AND (NOT relrowsecurity OR pg_has_role($2::name, relowner, 'USAGE')))`

func quote(name string) string { return pgx.Identifier{name}.Sanitize() }
