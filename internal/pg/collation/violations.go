package collation

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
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
	var columnsOnly bool // expressions may call user functions, unsafe for a superuser
	var keys []string
	var where string
	err := conn.QueryRow(ctx, `SELECT i.indexprs IS NULL AND i.indpred IS NULL,
  array_agg(pg_get_indexdef(i.indexrelid, k.n::int, false) || CASE WHEN k.o <> 0 THEN ' COLLATE ' || k.o::regcollation ELSE '' END ORDER BY k.n),
  CASE WHEN coalesce((to_jsonb(i)->>'indnullsnotdistinct')::bool, false) THEN 'true' ELSE string_agg(pg_get_indexdef(i.indexrelid, k.n::int, false) || ' IS NOT NULL', ' AND ') END
FROM pg_index i CROSS JOIN LATERAL unnest(i.indcollation::oid[]) WITH ORDINALITY k(o, n) WHERE i.indexrelid = $1 GROUP BY i.indexrelid`, i.OID).Scan(&columnsOnly, &keys, &where)
	if err != nil {
		return nil, fmt.Errorf("look up the key of %s: %w", i.Name, err)
	}
	if !columnsOnly {
		return f, nil
	}
	text := make([]string, len(keys))
	for n, key := range keys {
		text[n] = "(" + key + ")::text"
	}
	if _, err := conn.Exec(ctx, disableIndexScansSQL); err != nil {
		return nil, fmt.Errorf("check for duplicates in %s: %w", i.Table, err)
	}
	rows, err := conn.Query(ctx, fmt.Sprintf(`SELECT ARRAY[%s], (array_agg(ctid::text))[1:%d], count(*), count(*) OVER () FROM ONLY %s WHERE %s GROUP BY %s HAVING count(*) > 1 LIMIT %d`,
		strings.Join(text, ", "), maxExamples, i.Table, where, strings.Join(keys, ", "), maxExamples))
	if err != nil {
		return nil, fmt.Errorf("check for duplicates in %s: %w", i.Table, err)
	}
	var key []*string
	var keyCTIDs, ctids, examples []string
	var count, total int
	_, err = pgx.ForEachRow(rows, []any{&key, &keyCTIDs, &count, &total}, func() error {
		values := make([]string, len(key))
		for n, v := range key {
			if values[n] = "NULL"; v != nil {
				values[n] = "'" + *v + "'"
			}
		}
		examples = append(examples, fmt.Sprintf("%d rows with %s", count, strings.Join(values, ", ")))
		ctids = append(ctids, keyCTIDs...)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("check for duplicates in %s: %w", i.Table, err)
	}
	if len(examples) == 0 { // just repaired, or not detectable by this query
		return f, nil
	}
	if total > len(examples) {
		examples = append(examples, fmt.Sprintf("%d more", total-len(examples)))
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
		if !r.BuiltinOnly {
			continue // already listed in Order.Rules
		}
		var count int
		if err := conn.QueryRow(ctx, "SELECT count(*) "+from).Scan(&count); err != nil {
			return nil, fmt.Errorf("check for rows that violate %s: %w", r.Description, err)
		}
		if count > 0 {
			out = append(out, Violation{
				Description: fmt.Sprintf("%d rows violate %s under this host's collation, which reindexing cannot fix",
					count, r.Description),
				RowsSQL: "SELECT ctid, * " + from, collationOIDs: r.collationOIDs,
			})
		}
	}
	return out, nil
}
