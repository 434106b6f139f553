package collation

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/asowner"
)

// maxExamples limits the keys and rows listed in a Violation.
const maxExamples = 5

// findDuplicates describes the rows that prevent rebuilding a unique index. pgErr is PostgreSQL's error for the first conflict.
func findDuplicates(ctx context.Context, conn *pgx.Conn, i Index, pgErr *pgconn.PgError) (*Violation, error) {
	f := &Violation{
		Description: fmt.Sprintf("%s has conflicting rows that its index %s does not allow: %s",
			i.Table, i.Name, strings.TrimSuffix(pgErr.Detail, ".")),
		RowsSQL:       fmt.Sprintf("SELECT * FROM %s", i.Table),
		collationOIDs: i.collationOIDs,
	}
	if pgErr.Code != "23505" { // exclusion constraint: only the two keys are known
		return f, nil
	}
	var keys []string
	var where string
	err := conn.QueryRow(ctx, `SELECT
  array_agg('(' || pg_get_indexdef(i.indexrelid, k.n::int, false) || ')' || CASE WHEN k.o <> 0 THEN ' COLLATE ' || k.o::regcollation ELSE '' END ORDER BY k.n),
  concat_ws(' AND ', pg_get_expr(i.indpred, i.indrelid), CASE WHEN coalesce((to_jsonb(i)->>'indnullsnotdistinct')::bool, false) THEN 'true'
    ELSE string_agg('(' || pg_get_indexdef(i.indexrelid, k.n::int, false) || ') IS NOT NULL', ' AND ') END)
FROM pg_index i CROSS JOIN LATERAL unnest(i.indcollation::oid[]) WITH ORDINALITY k(o, n) WHERE i.indexrelid = $1 GROUP BY i.indexrelid`, i.OID).Scan(&keys, &where)
	if err != nil {
		return nil, fmt.Errorf("look up the key of %s: %w", i.Name, err)
	}
	values := make([]string, len(keys))
	for n, key := range keys {
		values[n] = `quote_nullable((` + key + `)::text) COLLATE "C"`
	}
	if _, err := conn.Exec(ctx, disableIndexScansSQL); err != nil {
		return nil, fmt.Errorf("check for duplicates in %s: %w", i.Table, err)
	}
	type duplicate struct {
		Key, CTIDs   []string
		Count, Total int
	}
	found, err := asowner.Read[duplicate](ctx, conn, i.Table, fmt.Sprintf(`SELECT ARRAY[%s] AS key, (array_agg(ctid::text))[1:%d] AS ctids,
  count(*), count(*) OVER () AS total FROM ONLY %s WHERE %s GROUP BY %s HAVING count(*) > 1 LIMIT %[2]d`,
		strings.Join(values, ", "), maxExamples, i.Table, where, strings.Join(keys, ", ")))
	if err != nil {
		return nil, fmt.Errorf("check for duplicates in %s: %w", i.Table, err)
	}
	if len(found) == 0 { // just repaired, or not detectable by this query
		return f, nil
	}
	var ctids, examples []string
	for _, d := range found {
		examples = append(examples, fmt.Sprintf("%d rows with %s", d.Count, strings.Join(d.Key, ", ")))
		ctids = append(ctids, d.CTIDs...)
	}
	if more := found[0].Total - len(found); more > 0 {
		examples = append(examples, fmt.Sprintf("%d more", more))
	}
	f.Description = fmt.Sprintf("%s has duplicates that its index %s does not allow: %s", i.Table, i.Name, strings.Join(examples, ", "))
	f.RowsSQL = fmt.Sprintf("SELECT ctid, * FROM %s WHERE ctid IN ('%s')", i.Table, strings.Join(ctids, "', '"))
	return f, nil
}

// checkConstraints finds rows that violate partition bounds or check constraints under the host's sort order.
func (d Database) checkConstraints(ctx context.Context, conn *pgx.Conn) (out []Violation, err error) {
	if _, err := conn.Exec(ctx, disableIndexScansSQL); err != nil {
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
