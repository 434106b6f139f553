package collation

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/asowner"
)

// maxExamples limits the keys and rows listed in a Violation.
const maxExamples = 5

// BeforeKeys precedes the values of rows in the description of a Violation. A support bundle omits what follows it.
const BeforeKeys = " does not allow: "

// uniqueViolation is the SQLSTATE of a duplicate key.
const uniqueViolation = "23505"

// findDuplicates describes the rows that prevent rebuilding a unique index. pgErr is PostgreSQL's error for the first conflict.
func findDuplicates(ctx context.Context, conn *pgx.Conn, i Index, pgErr *pgconn.PgError) (*Violation, error) {
	violation := &Violation{
		Description: fmt.Sprintf("%s has conflicting rows that its index %s%s%s",
			i.Table, i.Name, BeforeKeys, strings.TrimSuffix(pgErr.Detail, ".")),
		RowsSQL:       fmt.Sprintf("SELECT * FROM %s", i.Table),
		collationOIDs: i.collationOIDs,
	}
	if pgErr.Code != uniqueViolation { // an exclusion constraint, of which only the two keys in the error are known
		return violation, nil
	}
	key, err := readUniqueKey(ctx, conn, i)
	if err != nil {
		return nil, fmt.Errorf("look up the key of %s: %w", i.Name, err)
	}
	if _, err := conn.Exec(ctx, disableIndexScansSQL); err != nil { // the index has the old sort order, and may miss the duplicates
		return nil, fmt.Errorf("check for duplicates in %s: %w", i.Table, err)
	}
	found, err := asowner.Read[duplicate](ctx, conn, i.Table, key.duplicatesSQL(i.Table))
	if err != nil {
		return nil, fmt.Errorf("check for duplicates in %s: %w", i.Table, err)
	}
	if len(found) == 0 { // just repaired, or not detectable by this query
		return violation, nil
	}
	var ctids, examples []string
	for _, d := range found {
		examples = append(examples, fmt.Sprintf("%d rows with %s", d.Count, strings.Join(d.Key, ", ")))
		ctids = append(ctids, d.CTIDs...)
	}
	if more := found[0].Total - len(found); more > 0 {
		examples = append(examples, fmt.Sprintf("%d more", more))
	}
	violation.Description = fmt.Sprintf("%s has duplicates that its index %s%s%s",
		i.Table, i.Name, BeforeKeys, strings.Join(examples, ", "))
	violation.RowsSQL = fmt.Sprintf("SELECT ctid, * FROM %s WHERE ctid IN ('%s')", i.Table, strings.Join(ctids, "', '"))
	return violation, nil
}

// uniqueKey says, in SQL, what a unique index requires to be unique.
type uniqueKey struct {
	columns    []string // the expression of each key column, with the index's collation
	conditions []string // a row can conflict only if it meets all of these
}

// keyColumnsSQL returns a row for each key column of the index $1. The last two values describe the whole index.
// PostgreSQL 15 added indnullsnotdistinct; through to_jsonb, it is NULL on older versions instead of an error.
const keyColumnsSQL = `
SELECT pg_get_indexdef(i.indexrelid, col.number::int, false) AS expression,
       coalesce(nullif(col.collation_oid, 0)::regcollation::text, '') AS collation_name,
       coalesce(pg_get_expr(i.indpred, i.indrelid), '') AS predicate,
       coalesce((to_jsonb(i)->>'indnullsnotdistinct')::bool, false) AS nulls_conflict
FROM pg_index i, unnest(i.indcollation::oid[]) WITH ORDINALITY AS col(collation_oid, number)
WHERE i.indexrelid = $1
ORDER BY col.number`

// keyColumn is a row of keyColumnsSQL.
type keyColumn struct {
	Expression    string
	Collation     string // "" if the type has none
	Predicate     string // "" unless the index is partial
	NullsConflict bool   // NULLS NOT DISTINCT
}

// readUniqueKey reads the key of a unique index from the catalog.
func readUniqueKey(ctx context.Context, conn *pgx.Conn, i Index) (uniqueKey, error) {
	rows, _ := conn.Query(ctx, keyColumnsSQL, i.OID)
	columns, err := pgx.CollectRows(rows, pgx.RowToStructByPos[keyColumn]) // also returns the error of Query
	if err != nil {
		return uniqueKey{}, err
	}
	if len(columns) == 0 { // the index was dropped meanwhile
		return uniqueKey{}, pgx.ErrNoRows
	}
	isIndexed := cmp.Or(columns[0].Predicate, "true") // an index that is not partial covers all rows
	key := uniqueKey{conditions: []string{isIndexed}}
	for _, column := range columns {
		expression := "(" + column.Expression + ")"
		if !column.NullsConflict {
			key.conditions = append(key.conditions, expression+" IS NOT NULL")
		}
		if column.Collation != "" {
			expression += " COLLATE " + column.Collation
		}
		key.columns = append(key.columns, expression)
	}
	return key, nil
}

// duplicate is a key that several rows have.
type duplicate struct {
	Key   []string // an SQL literal for each column
	CTIDs []string // of at most maxExamples rows
	Count int      // of the rows with this key
	Total int      // of the duplicate keys in the table
}

// duplicatesFormat is a query that groups the rows of a table by a key, and returns a [duplicate] for each group of several rows.
const duplicatesFormat = `
SELECT ARRAY[%s] AS key,
       (array_agg(ctid::text))[1:%d] AS ctids,
       count(*),
       count(*) OVER () AS total
FROM ONLY %s
WHERE %s
GROUP BY %s
HAVING count(*) > 1
LIMIT %d`

// duplicatesSQL returns a query for at most maxExamples duplicates in a table.
func (k uniqueKey) duplicatesSQL(table string) string {
	literals := make([]string, len(k.columns))
	for n, column := range k.columns {
		literals[n] = `quote_nullable((` + column + `)::text) COLLATE "C"` // the elements of an array need one collation
	}
	key := strings.Join(literals, ", ")
	where := strings.Join(k.conditions, " AND ")
	groupBy := strings.Join(k.columns, ", ")
	return fmt.Sprintf(duplicatesFormat, key, maxExamples, table, where, groupBy, maxExamples)
}

// checkConstraints finds rows that violate partition bounds or check constraints under the host's sort order.
func (d Database) checkConstraints(ctx context.Context, conn *pgx.Conn) (out []Violation, err error) {
	if _, err := conn.Exec(ctx, disableIndexScansSQL); err != nil { // an index with the old sort order may miss rows
		return nil, fmt.Errorf("check partitions and constraints: %w", err)
	}
	for _, r := range d.constraints {
		from := fmt.Sprintf("FROM %s WHERE NOT (%s)", r.Table, r.Condition)
		rows, err := asowner.Read[struct{ Count int }](ctx, conn, r.Table, "SELECT count(*) "+from)
		if err != nil {
			return nil, fmt.Errorf("check for rows that violate %s: %w", r.Description, err)
		}
		if len(rows) > 0 && rows[0].Count > 0 {
			out = append(out, Violation{
				Description: fmt.Sprintf("%d rows violate %s under this host's collation, which reindexing cannot fix",
					rows[0].Count, r.Description),
				RowsSQL: "SELECT ctid, * " + from, collationOIDs: r.collationOIDs,
			})
		}
	}
	return out, nil
}
