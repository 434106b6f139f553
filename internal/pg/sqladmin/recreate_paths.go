package sqladmin

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"
)

// pathlessFunctionsSQL finds the functions of indexes, constraints, generated columns and statistics that use their caller's search path.
// It returns the statements that give each its own schema and the database's path, those that undo this, and whether one belongs to
// an extension.
const pathlessFunctionsSQL = `SELECT
	array_agg(format('SELECT pg_catalog.set_config(''search_path'', %L, true); ALTER FUNCTION %s SET search_path FROM CURRENT',
		concat_ws(', ', pronamespace::regnamespace, nullif(s.reset_val, '')), p.oid::regprocedure)),
	array_agg(format('ALTER FUNCTION %s RESET search_path', p.oid::regprocedure)),
	bool_or(EXISTS (SELECT FROM pg_depend WHERE (classid, objid) = (p.tableoid, p.oid) AND deptype = 'e')) IS TRUE
FROM pg_proc p JOIN pg_language l ON l.oid = prolang JOIN pg_settings s ON s.name = 'search_path'
WHERE p.oid >= 16384 AND lanname NOT IN ('c', 'internal')
	AND NOT EXISTS (SELECT FROM unnest(proconfig) c WHERE starts_with(c, 'search_path='))
	AND pronamespace NOT IN (SELECT oid FROM pg_namespace WHERE starts_with(nspname, 'pg_temp_'))
	AND p.oid IN (SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_proc'::regclass
		AND classid = ANY ('{pg_class,pg_constraint,pg_attrdef,pg_statistic_ext}'::regclass[]))`

// transferWithPaths creates and fills the database. pg_restore has an empty search path, and fails at a function that names an object
// without its schema. The functions that it calls therefore have a path of their own during the transfer.
func (r Recreation) transferWithPaths(ctx context.Context, dumpArgs []string) (err error) {
	var set, reset []string
	var inExtension bool
	err = r.Copy.withConn(ctx, r.Name, func(conn *pgx.Conn) error {
		return conn.QueryRow(ctx, pathlessFunctionsSQL).Scan(&set, &reset, &inExtension)
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Copy.execWithoutTriggers(context.WithoutCancel(ctx), r.Name, reset)) }()
	if err := r.Copy.execWithoutTriggers(ctx, r.Name, set); err != nil {
		return err
	}
	if inExtension {
		err = r.transferAround(ctx, dumpArgs, set) // a dump omits changes to an extension's functions
	} else {
		err = r.Transfer(ctx, true, dumpArgs...)
	}
	if err != nil {
		return err
	}
	return r.Live.execWithoutTriggers(ctx, r.Name, reset)
}

// transferAround runs sql in the new database before it gets its rows and indexes.
func (r Recreation) transferAround(ctx context.Context, dumpArgs, sql []string) error {
	if err := r.Transfer(ctx, true, slices.Concat(dumpArgs, []string{"--section=pre-data"})...); err != nil {
		return err
	}
	if err := r.Live.execWithoutTriggers(ctx, r.Name, sql); err != nil {
		return err
	}
	return r.Transfer(ctx, false, slices.Concat(dumpArgs, []string{"--section=data", "--section=post-data"})...)
}

// execWithoutTriggers hides a passing change from ordinary event triggers, which could refuse or record it.
func (dial Dial) execWithoutTriggers(ctx context.Context, database string, sql []string) error {
	return dial.withConn(ctx, database, func(conn *pgx.Conn) error {
		return execAll(ctx, conn, append([]string{"SET LOCAL session_replication_role = replica"}, sql...)...)
	})
}
