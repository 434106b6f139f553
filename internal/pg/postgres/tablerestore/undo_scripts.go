package tablerestore

import (
	"fmt"
	"strings"
)

// undoWriter writes the scripts. Their comments contain no name, because a name can contain a line break.
type undoWriter struct {
	table, copy, encoding string
	columns               []column
	issued                map[string]int64 // by column, the last value of its sequence at the restored time
}

// list joins format for the selected columns, with NAME and EQUALS replaced.
func (w undoWriter) list(format, separator string, selects func(column) bool) string {
	var parts []string
	for _, c := range w.columns {
		if selects(c) {
			parts = append(parts, strings.NewReplacer("NAME", c.Name, "EQUALS", c.Equals).Replace(format))
		}
	}
	return strings.Join(parts, separator)
}

func (w undoWriter) sameKey() string {
	return w.list("live.NAME EQUALS copy.NAME", " AND ", column.isKey)
}

// differs compares the rows as text, because types such as json have no equality, and that of others, such as box, ignores differences.
func (w undoWriter) differs() string {
	return fmt.Sprintf("ROW(%s)::text\n    <> ROW(%s)::text",
		w.list("live.NAME", ", ", column.isInserted), w.list("copy.NAME", ", ", column.isInserted))
}

func (w undoWriter) settings() string {
	return `\set ON_ERROR_STOP on
\set QUIET on
SET client_encoding = ` + w.encoding + `; SET statement_timeout = 0; SET extra_float_digits = 3; SET row_security = off;
\set QUIET off
`
}

func (w undoWriter) compareScript() string {
	return `-- Compares the table with its restored copy, and changes nothing. A row whose key has changed counts as missing and as added.
` + w.settings() + fmt.Sprintf(`SELECT state, count(*) AS rows, min(key) AS example_key FROM (
  SELECT CASE WHEN live.xmin IS NULL THEN 'missing' WHEN %[4]s THEN 'changed' ELSE 'unchanged' END, ROW(%[5]s)::text
  FROM %[2]s copy LEFT JOIN %[1]s live ON %[3]s
  UNION ALL
  SELECT 'added', ROW(%[6]s)::text FROM %[1]s live WHERE NOT EXISTS (SELECT FROM %[2]s copy WHERE %[3]s)
) compared(state, key) GROUP BY 1 ORDER BY 1;

-- The ten transactions that last wrote the most changed rows.
SELECT live.xmin::text AS transaction, count(*) AS changed_rows, min(ROW(%[6]s)::text) AS example_key
FROM %[2]s copy JOIN %[1]s live ON %[3]s
WHERE %[4]s
GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 10;
`, w.table, w.copy, w.sameKey(), w.differs(), w.list("copy.NAME", ", ", column.isKey), w.list("live.NAME", ", ", column.isKey))
}

// updateScript relies on xmin, the transaction that wrote a row's present version. It survives VACUUM FULL and freezing, and PostgreSQL
// checks it again after waiting for a concurrent writer.
func (w undoWriter) updateScript() string {
	assignments := w.list("NAME = copy.NAME", ", ", column.isUpdated)
	if assignments == "" {
		return ""
	}
	return `-- Gives their old values to the rows that certain transactions wrote last. Run it with psql -v transactions=812,815-820.
-- A row that was changed again since is kept, even if it still has a wrong value. transactions=all overwrites those rows too.
-- Triggers and constraints run with your rights. After an error, no row has changed.
` + w.settings() + fmt.Sprintf(`UPDATE %s live SET %s
FROM %s copy
WHERE %s
  AND live.xmin::text::int8 <@ (SELECT range_agg(int8range(split_part(ids, '-', 1)::int8, split_part(ids, '-', -1)::int8, '[]'))
    FROM string_to_table(replace(:'transactions', 'all', '0-4294967295'), ',') ids)
  AND %s;
`, w.table, assignments, w.copy, w.sameKey(), w.differs())
}

func (w undoWriter) insertScript() string {
	var sql strings.Builder
	sql.WriteString(`-- Inserts the old rows whose keys are missing, and changes no existing row. A deleted row leaves no trace, so rows
-- that were deleted on purpose since the restored time return too: delete those from the copy first.
-- Triggers and constraints run with your rights. After an error, no row has changed.
` + w.settings())
	for _, c := range w.columns {
		if last, ok := w.issued[c.Name]; ok && c.Sequence != "" {
			fmt.Fprintf(&sql, `-- A sequence that was restarted must not issue the old values again.
SELECT count(setval(%[1]s, highest)) AS advanced FROM (SELECT max(%[2]s) FROM %[3]s WHERE %[2]s <= %[4]d) used(highest)
WHERE highest > coalesce(pg_sequence_last_value(%[1]s), 0) \gset
`, c.Sequence, c.Name, w.copy, last)
		}
	}
	fmt.Fprintf(&sql, `INSERT INTO %[1]s (%[3]s) OVERRIDING SYSTEM VALUE
SELECT %[3]s FROM %[2]s copy
WHERE NOT EXISTS (SELECT FROM %[1]s live WHERE %[4]s);
`, w.table, w.copy, w.list("NAME", ", ", column.isInserted), w.sameKey())
	return sql.String()
}
