package datacheck

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
)

// Kinds of relations that need different repairs.
const (
	KindTable = "table"
	KindIndex = "index" // one that REINDEX CONCURRENTLY can rebuild
)

// Relation names the owner of a file. The file of a TOAST table belongs to its table.
type Relation struct {
	Database string `json:"database,omitempty"` // "" for a shared catalog
	Name     string `json:"relation,omitempty"` // qualified and quoted; "" if it is unknown
	Kind     string `json:"kind,omitempty"`
	Table    string `json:"table,omitempty"` // of an index; "" for that of a TOAST table
	// isReplicated means that every copy must have the file.
	isReplicated bool
}

// databaseSQL returns pg_default as the tablespace 0.
const databaseSQL = `SELECT datname::text, datallowconn, coalesce(nullif(dattablespace, 1663), 0)
  FROM pg_database WHERE oid = $1 AND NOT ` + pgsession.Invalid

// relationsSQL locks no relation of the application.
const relationsSQL = `
SELECT f.path, format('%s.%I', r.relnamespace::regnamespace, r.relname),
       CASE WHEN r.oid < 16384 THEN 'system catalog'
            WHEN r.relkind = 'S' THEN 'sequence'
            WHEN r.relkind = 'm' THEN 'materialized view'
            WHEN i.indisexclusion THEN 'exclusion constraint'
            WHEN r.relkind = 'i' THEN 'index'
            WHEN r.relpersistence = 'u' THEN 'unlogged table'
            ELSE 'table' END,
       coalesce((SELECT oid::regclass::text FROM pg_class WHERE oid = i.indrelid AND relkind <> 't'), ''), c.relpersistence = 'p'
  FROM unnest($1::text[], $2::text[], $3::oid[], $4::oid[]) f(path, relation_path, tablespace, filenode)
  JOIN pg_class c ON c.oid = pg_filenode_relation(f.tablespace, f.filenode)
  LEFT JOIN pg_depend toast ON c.relkind = 't' AND (toast.classid, toast.objid, toast.deptype) = ('pg_class'::regclass, c.oid, 'i')
  JOIN pg_class r ON r.oid = coalesce(toast.refobjid, c.oid)
  LEFT JOIN pg_index i ON i.indexrelid = r.oid
 WHERE coalesce(pg_relation_filepath(c.oid) = f.relation_path, false)`

// Identify returns the relation of each finding's file, by path. It omits the files that belong to no relation now.
// Catalogs may be damaged too, so it asks one copy after another about each database. An error leaves a partial result.
func Identify(ctx context.Context, findings []Finding, copies ...Copy) (map[string]Relation, error) {
	byDatabase := map[uint32][]relationFile{}
	for _, finding := range findings {
		if f, ok := parseRelationFile(finding.File); ok {
			byDatabase[f.database] = append(byDatabase[f.database], f)
		}
	}
	relations := map[string]Relation{}
	var failure error
	for database, files := range byDatabase {
		var err error
		for _, c := range copies {
			err = c.identify(ctx, database, files, relations)
			if err == nil {
				break
			}
		}
		failure = errors.Join(failure, err)
	}
	return relations, failure
}

// identify adds the relations of one database's files.
func (c Copy) identify(ctx context.Context, database uint32, files []relationFile, relations map[string]Relation) error {
	var name string
	query := func(conn *pgx.Conn) error { return queryRelations(ctx, conn, name, files, relations) }
	if database == 0 {
		return c.withSession(ctx, "postgres", query)
	}
	var allowsConnections bool
	var tablespace uint32
	err := c.withSession(ctx, "postgres", func(conn *pgx.Conn) error {
		return conn.QueryRow(ctx, databaseSQL, database).Scan(&name, &allowsConnections, &tablespace)
	})
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return nil
	case err != nil:
		return err
	}
	for _, f := range files {
		// While a database moves, only its present tablespace is complete.
		if f.tablespace == tablespace && (isLoginFile(f.path) || !allowsConnections) {
			relations[f.path] = Relation{Database: name, isReplicated: true}
		}
	}
	if !allowsConnections || !slices.ContainsFunc(files, func(f relationFile) bool { return !isLoginFile(f.path) }) {
		return nil
	}
	return c.withSession(ctx, name, query)
}

func queryRelations(ctx context.Context, conn *pgx.Conn, database string, files []relationFile, relations map[string]Relation) error {
	var paths, relationPaths []string
	var tablespaces, filenodes []uint32
	for _, f := range files {
		paths = append(paths, f.path)
		relationPaths = append(relationPaths, f.relationPath)
		tablespaces = append(tablespaces, f.tablespace)
		filenodes = append(filenodes, f.filenode)
	}
	var path string
	r := Relation{Database: database}
	rows, _ := conn.Query(ctx, relationsSQL, paths, relationPaths, tablespaces, filenodes) // ForEachRow returns the error
	_, err := pgx.ForEachRow(rows, []any{&path, &r.Name, &r.Kind, &r.Table, &r.isReplicated}, func() error {
		relations[path] = r
		return nil
	})
	return err
}
