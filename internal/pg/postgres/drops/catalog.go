package drops

import (
	"bytes"
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// The OIDs of the catalogs, which are also their file numbers until VACUUM FULL.
const (
	pgClass     = 1259
	pgDatabase  = 1262
	pgNamespace = 2615
)

// publicSchema has this OID in every database, so its name is known even after DROP DATABASE.
const publicSchema = 2200

// row is the column data of a row of these catalogs. All three begin with an OID and a name.
type row []byte

func (r row) oid() uint32 { return at(r, 0).u32() }

func (r row) name() string {
	name, _, _ := bytes.Cut(at(r, 4).take(64), []byte{0})
	return string(name)
}

// class has the relevant columns of pg_class.
type class struct {
	schema, file, tablespace uint32
	rewrites                 uint32 // the table that this transient relation replaces, as in VACUUM FULL
	table                    bool   // and not temporary
}

func (r row) class(major int) class {
	tail := *at(r, 114) // from relpersistence on
	if major >= 18 {
		tail.take(4) // relallfrozen
	}
	kind := at(tail, 1).u8()
	return class{
		schema: at(r, 68).u32(), file: at(r, 88).u32(), tablespace: at(r, 92).u32(),
		rewrites: at(tail, 14).u32(), table: at(tail, 0).u8() != 't' && (kind == 'r' || kind == 'p'),
	}
}

// objectID identifies a catalog row. The database is 0 for pg_database.
type objectID struct{ database, catalog, oid uint32 }

type object struct {
	name   string
	schema uint32
}

// LoadCatalog reads from a live database the names that the WAL may not mention, and the files of its catalogs.
func (s *Scanner) LoadCatalog(ctx context.Context, conn *pgx.Conn) error {
	var id objectID
	var o object
	var file uint32
	rows, _ := conn.Query(ctx, `
		SELECT CASE WHEN shared THEN 0 ELSE d.oid END, catalog, o.oid, name, schema, pg_relation_filenode(catalog) FROM pg_database d, (
			SELECT true, tableoid, oid, datname, 0::oid FROM pg_database
			UNION ALL SELECT false, tableoid, oid, nspname, 0 FROM pg_namespace
			UNION ALL SELECT false, tableoid, oid, relname, relnamespace FROM pg_class WHERE relkind = 'p' OR oid = tableoid
		) o(shared, catalog, oid, name, schema) WHERE d.datname = current_database()`) // ForEachRow returns the error
	_, err := pgx.ForEachRow(rows, []any{&id.database, &id.catalog, &id.oid, &o.name, &o.schema, &file}, func() error {
		s.objects[id], s.files[[2]uint32{id.database, file}] = o, id.catalog
		return nil
	})
	if err != nil || s.filter == "" {
		return err
	}
	return s.loadTables(ctx, conn)
}

// catalogOf returns the catalog that a block belongs to, or 0.
func (s *Scanner) catalogOf(b block) uint32 {
	switch {
	case b.fork != 0:
		return 0
	case b.file == pgClass, b.file == pgDatabase, b.file == pgNamespace:
		return b.file
	}
	return s.files[[2]uint32{b.database, b.file}]
}

func (s *Scanner) nameOf(id objectID) string {
	if o, ok := s.objects[id]; ok {
		return o.name
	}
	if id.oid == publicSchema {
		return "public"
	}
	return fmt.Sprintf("(OID %d)", id.oid)
}
