package churn

import "slices"

// insertRows adds some rows, of which a few are large enough for the TOAST table.
const insertRows = `INSERT INTO %[1]s SELECT id, id %% 7, ` +
	`(SELECT string_agg(md5((id * n)::text), '') FROM generate_series(1, CASE WHEN id %% 200 = 0 THEN 300 ELSE 1 END) n) ` +
	`FROM (SELECT coalesce(max(id), 0) AS last FROM %[1]s) l, generate_series(last + 1, last + 1500) id`

// tableStatements take the name of a table, and leave it in its place.
var tableStatements = []string{
	insertRows,
	"UPDATE %s SET n = n + 1 WHERE id %% 3 = 0",
	"DELETE FROM %[1]s WHERE id > (SELECT max(id) / 3 FROM %[1]s); VACUUM %[1]s",
	"DELETE FROM %[1]s; VACUUM %[1]s; " + insertRows,
	"VACUUM (FREEZE, ANALYZE) %s",
	"TRUNCATE %s",
	"BEGIN; TRUNCATE %[1]s; " + insertRows + "; COMMIT",
	"BEGIN; TRUNCATE %[1]s; " + insertRows + "; ROLLBACK",
	"BEGIN; TRUNCATE %[1]s; " + insertRows + "; PREPARE TRANSACTION 'churn'; CHECKPOINT; COMMIT PREPARED 'churn'",
	"BEGIN; DROP TABLE %s CASCADE; PREPARE TRANSACTION 'churn'; ROLLBACK PREPARED 'churn'",
	"VACUUM FULL %s",
	"CLUSTER %[1]s USING %[1]s_pkey",
	"REINDEX TABLE %s",
	"REINDEX INDEX CONCURRENTLY %s_pkey",
	"DROP MATERIALIZED VIEW IF EXISTS %[1]s_view; ALTER TABLE %[1]s ALTER n TYPE bigint USING n + 1",
	"DROP INDEX IF EXISTS %[1]s_other; CREATE INDEX %[1]s_other ON %[1]s USING hash (n)",
	"DROP INDEX IF EXISTS %[1]s_other; CREATE INDEX %[1]s_other ON %[1]s USING brin (id)",
	"DROP INDEX IF EXISTS %[1]s_other; CREATE INDEX CONCURRENTLY %[1]s_other ON %[1]s USING gin ((ARRAY[id %% 50]))",
	"DROP INDEX IF EXISTS %[1]s_other; CREATE INDEX %[1]s_other ON %[1]s USING gist (point(id, id))",
	"CREATE MATERIALIZED VIEW IF NOT EXISTS %[1]s_view AS SELECT id, body FROM %[1]s; REFRESH MATERIALIZED VIEW %[1]s_view",
}

// otherStatements change the files of a database that belong to no generated table.
var otherStatements = []string{
	"CHECKPOINT",
	"VACUUM FULL pg_class",
	"VACUUM FULL pg_attribute, pg_largeobject",
	"VACUUM FULL pg_shdescription",
	"REINDEX TABLE pg_type",
	"SELECT lo_from_bytea(0, convert_to(repeat(md5('churn'), 2000), 'UTF8'))",
	"SELECT lo_unlink(oid) FROM pg_largeobject_metadata; VACUUM pg_largeobject",
	"CREATE SEQUENCE IF NOT EXISTS counter; ALTER SEQUENCE counter RESTART; SELECT nextval('counter')",
	"BEGIN; CREATE TABLE abandoned AS SELECT generate_series(1, 2000); ROLLBACK",
	"CREATE TEMPORARY TABLE brief AS SELECT generate_series(1, 2000); DROP TABLE brief",
}

func (g *Generator) changeOtherFiles(d *database) {
	g.run(d.name, "%s", pick(g, otherStatements...))
}

func (g *Generator) createTable(d *database) {
	t := table{name: g.newName("t"), isUnlogged: g.chance(6)}
	persistence := ""
	if t.isUnlogged {
		persistence = "UNLOGGED "
	}
	g.run(d.name, "CREATE %sTABLE %s (id int PRIMARY KEY, n int, body text)", persistence, t.name)
	g.run(d.name, insertRows, t.name)
	d.tables = append(d.tables, t)
}

func (g *Generator) changeTable(d *database, i int) {
	t := &d.tables[i]
	switch g.random.IntN(10) {
	case 0:
		g.run(d.name, "DROP TABLE %s CASCADE", t.name)
		d.tables = slices.Delete(d.tables, i, i+1)
	case 1:
		g.moveTable(d, i, pick(g, g.tablespaces...))
	case 2:
		t.isUnlogged = !t.isUnlogged
		g.run(d.name, "ALTER TABLE %s SET %s", t.name, map[bool]string{false: "LOGGED", true: "UNLOGGED"}[t.isUnlogged])
	default:
		g.run(d.name, pick(g, tableStatements...), t.name)
	}
}

func (g *Generator) moveTable(d *database, i int, tablespace string) {
	t := &d.tables[i]
	g.run(d.name, "ALTER TABLE %s SET TABLESPACE %s", t.name, tablespace)
	t.tablespace = tablespace
	if tablespace == d.tablespace {
		t.tablespace = ""
	}
}

// Rows is a script for psql that prints a line for each table of the current database that a standby can read. It reads each table
// by itself and through its primary key, and knows nothing of the generator.
const Rows = `
SET enable_indexscan = off; SET enable_indexonlyscan = off; SET enable_bitmapscan = off; SET enable_seqscan = on;
SELECT format('SELECT current_database(), %L, count(*), md5(string_agg(t::text, '','' ORDER BY t::text)) FROM %s t', relname, oid::regclass)
  FROM pg_class
 WHERE relkind IN ('r', 'm') AND relpersistence = 'p' AND (relnamespace = 'public'::regnamespace OR relname = 'pg_largeobject')
 ORDER BY relname \gexec
SET enable_indexscan = on; SET enable_indexonlyscan = on; SET enable_seqscan = off;
SELECT format('SELECT current_database(), %L, count(*), sum(id) FROM %s WHERE id > 0', relname || ' by key', oid::regclass)
  FROM pg_class WHERE relkind = 'r' AND relpersistence = 'p' AND relnamespace = 'public'::regnamespace
 ORDER BY relname \gexec
`
