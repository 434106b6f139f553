package drops

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"
)

// firstUserOID is the lowest OID and file number of a user's object.
const firstUserOID = 16384

type fileID struct{ database, number uint32 }

type tableID struct{ database, oid uint32 }

type table struct {
	object
	parent  uint32 // of a partition
	matches bool   // the filter
}

// tableFiles knows to which table a file belongs. The WAL of a changed row has only the file's number.
type tableFiles struct {
	tables map[tableID]table
	owners map[fileID]uint32 // the OID of the file's relation, which is not in tables if it is a TOAST table or a materialized view
}

// matchOf returns the table under which the changes of a file are listed: of a partition, the highest ancestor that matches the filter.
func (f *tableFiles) matchOf(file fileID) (match tableID, ok bool) {
	for id := (tableID{file.database, f.owners[file]}); id.oid != 0; id.oid = f.tables[id].parent {
		if f.tables[id].matches {
			match, ok = id, true
		}
	}
	return match, ok
}

// isIrrelevant reports whether a file is known to belong to no matching table.
func (f *tableFiles) isIrrelevant(file fileID) bool {
	if file.database == 0 || file.number < firstUserOID {
		return true
	}
	_, matches := f.matchOf(file)
	return f.owners[file] != 0 && !matches
}

// loadTables reads the present files of a database. The names of the database and its schemas must be known.
func (s *Scanner) loadTables(ctx context.Context, conn *pgx.Conn) error {
	var id tableID
	var t table
	var file uint32
	var isTable bool
	rows, _ := conn.Query(ctx, `
		SELECT d.oid, c.oid, coalesce(pg_relation_filenode(c.oid), 0), relname, relnamespace, coalesce(inhparent, 0), relkind IN ('r', 'p')
		FROM pg_database d, pg_class c LEFT JOIN pg_inherits ON inhrelid = c.oid AND relispartition
		WHERE datname = current_database() AND relkind IN ('r', 'p', 't', 'm') AND relpersistence <> 't'`) // ForEachRow returns the error
	_, err := pgx.ForEachRow(rows, []any{&id.database, &id.oid, &file, &t.name, &t.schema, &t.parent, &isTable}, func() error {
		s.rows.tables.owners[fileID{id.database, file}] = id.oid
		if isTable && id.oid >= firstUserOID {
			s.addTable(id, t)
		}
		return nil
	})
	return err
}

func (s *Scanner) addTable(id tableID, t table) {
	s.rows.tables.tables[id] = t
	t.matches = strings.Contains(s.qualifiedName(id), s.filter)
	s.rows.tables.tables[id] = t
}

// learnFormerFile reads a row of pg_class that is replaced or deleted. It keeps only a file with counted rows, so that a table that is
// truncated every second takes no memory.
func (s *Scanner) learnFormerFile(database uint32, old row) {
	c, id := old.class(s.major), tableID{database, old.oid()}
	file := fileID{database, c.file}
	if !c.table || c.rewrites != 0 || id.oid < firstUserOID || s.rows.largest[subject{file: file}] == nil {
		return
	}
	s.rows.tables.owners[file] = id.oid
	_, isKnown := s.rows.tables.tables[id]
	if !isKnown {
		s.addTable(id, table{object: object{old.name(), c.schema}})
	}
	if !s.rows.tables.isIrrelevant(file) {
		return
	}
	delete(s.rows.largest, subject{file: file})
	delete(s.rows.tables.owners, file)
	if !isKnown {
		delete(s.rows.tables.tables, id)
	}
}

func (s *Scanner) namesOf(id tableID) Drop {
	return s.resolveNames(change{object: s.rows.tables.tables[id].object, database: id.database})
}

// qualifiedName returns "database.schema.table" in lower case, as the filter is.
func (s *Scanner) qualifiedName(id tableID) string {
	d := s.namesOf(id)
	return strings.ToLower(d.Database + "." + d.Schema + "." + d.Table)
}
