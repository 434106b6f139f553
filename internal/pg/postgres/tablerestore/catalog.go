package tablerestore

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Connect opens a superuser's session with the settings of package pgsession.
type Connect func(ctx context.Context, database string) (*pgx.Conn, error)

// encodingOf returns the client encoding for a database. SQL_ASCII may contain bytes that are not UTF-8.
func encodingOf(conn *pgx.Conn) string {
	if conn.PgConn().ParameterStatus("server_encoding") == "SQL_ASCII" {
		return "SQL_ASCII"
	}
	return "UTF8"
}

// open starts a session in which values have the same text form on both servers.
func (connect Connect) open(ctx context.Context, database string) (*pgx.Conn, error) {
	conn, err := connect(ctx, database)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Exec(ctx, "SET lc_monetary = 'C'; SET xmloption = content; SET client_encoding = "+encodingOf(conn)); err != nil {
		return nil, errors.Join(err, conn.Close(ctx))
	}
	return conn, nil
}

func query[T any](ctx context.Context, conn *pgx.Conn, sql string, args ...any) ([]T, error) {
	rows, _ := conn.Query(ctx, sql, args...) // CollectRows returns the error
	return pgx.CollectRows(rows, pgx.RowToStructByPos[T])
}

func sqlState(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

// table is a table on the recovered server. Name, Bare and Owner are quoted for SQL.
type table struct {
	OID               uint32
	Name, Bare, Owner string
	Unlogged          bool
}

// find returns the only table with the requested name, and its database.
func (r Request) find(ctx context.Context) (found table, database string, err error) {
	var names []string
	for _, candidate := range r.Databases {
		tables, err := r.findIn(ctx, candidate)
		if err != nil {
			return found, "", fmt.Errorf("read the restored database %q: %w", candidate, err)
		}
		for _, t := range tables {
			found, database, names = t, candidate, append(names, t.Name+" in database "+candidate)
		}
	}
	switch {
	case len(names) == 0:
		err = fmt.Errorf("table %s did not exist at that time in database %s: check the name and the time with pgha restore find",
			r.Table, strings.Join(r.Databases, " or "))
	case len(names) > 1:
		err = fmt.Errorf("%d tables are named %s (%.1000s): add the schema or --database", len(names), r.Table, strings.Join(names, ", "))
	case found.Unlogged:
		err = fmt.Errorf("table %s is unlogged, so no backup has its rows: read its definition with pgha restore --beside", found.Name)
	}
	return found, database, err
}

func (r Request) findIn(ctx context.Context, database string) ([]table, error) {
	conn, err := r.Source.open(ctx, database)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(ctx) }()
	return findNamed(ctx, conn, r.Table)
}

// findNamed accepts a name both in SQL syntax and literally.
func findNamed(ctx context.Context, conn *pgx.Conn, name string) ([]table, error) {
	var parsed []string
	switch err := conn.QueryRow(ctx, "SELECT parse_ident($1)", name).Scan(&parsed); {
	case sqlState(err) == "22P05": // the database's encoding cannot represent the name
		return nil, nil
	case err != nil && sqlState(err) != "22023": // not SQL syntax
		return nil, err
	}
	return query[table](ctx, conn, `
		SELECT c.oid, format('%I.%I', nspname, relname), quote_ident(relname), relowner::regrole::text, relpersistence = 'u' AND relkind = 'r'
		FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
		WHERE relkind IN ('r', 'p') AND nspname !~ '^(pg_|information_schema$)'
		AND ($1::text = nspname || '.' || relname OR $2::text[] = ARRAY[nspname, relname]::text[]
			OR ($1 = relname::text OR $2 = ARRAY[relname::text]) AND nspname !~ $3)
		ORDER BY 2`, name, parsed, schemaPattern)
}

// withTree defines tree as the table $1 with its partitions and inheritance children.
const withTree = `WITH RECURSIVE tree(rel) AS (SELECT $1::oid UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = rel) `

// part is an object that belongs to the table. Relation is its name if it is a table, an index or a sequence.
type part struct {
	Catalog, OID uint32
	Relation     string
}

// partsSQL finds the objects that DROP TABLE removes without CASCADE. Membership in a publication is not restored:
// subscribers would not receive the rows.
const partsSQL = withTree + `
	SELECT classid, objid, CASE WHEN classid = 'pg_class'::regclass THEN objid::regclass::text ELSE '' END FROM (
		SELECT 'pg_class'::regclass::oid, rel FROM tree
		UNION SELECT 'pg_class'::regclass, indexrelid FROM pg_index JOIN tree ON indrelid = rel
		UNION SELECT classid, objid FROM pg_depend JOIN tree ON refclassid = 'pg_class'::regclass AND refobjid = rel
		WHERE deptype IN ('a', 'i') AND classid <> 'pg_publication_rel'::regclass
		AND NOT EXISTS (SELECT FROM pg_class c WHERE classid = 'pg_class'::regclass AND c.oid = objid AND relkind = 't')
	) p(classid, objid) ORDER BY objid <> $1, objid`

const publicationsSQL = `SELECT array_agg(DISTINCT pubname) FROM pg_publication_tables
	WHERE format('%I.%I', schemaname, tablename) = ANY ($1)`

// isMissing reports whether the live database lacks an object with the same name. It must run outside a transaction.
func (j *job) isMissing(ctx context.Context, a address) (bool, error) {
	return j.isColumnMissing(ctx, a, 0)
}

// isColumnMissing is isMissing for a column of the object, unless column is 0.
func (j *job) isColumnMissing(ctx context.Context, a address, column int32) (bool, error) {
	var kind string
	var names, args []string
	err := j.source.QueryRow(ctx, "SELECT * FROM pg_identify_object_as_address($1, $2, $3)", a.Catalog, a.OID, column).
		Scan(&kind, &names, &args)
	if err != nil {
		return false, err
	}
	_, err = j.live.Exec(ctx, "SELECT pg_get_object_address($1, $2, $3)", kind, names, args)
	if state := sqlState(err); strings.HasPrefix(state, "42") || state == "3F000" { // undefined object or schema
		return true, nil
	}
	return false, err
}

// describe names an object as PostgreSQL's messages do.
func (j *job) describe(ctx context.Context, e entry) string {
	name := e.label // for entries that are not objects
	if e.Catalog != 0 {
		_ = j.source.QueryRow(ctx, "SELECT pg_describe_object($1, $2, 0)", e.Catalog, e.OID).Scan(&name) // the label is good enough
	}
	return name
}
