package collation

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// shown is how many keys and rows are named of what is wrong.
const shown = 5

// duplicates names the rows for which a unique index cannot be made anew. refused is what
// PostgreSQL says of the first ones.
func duplicates(ctx context.Context, conn *pgx.Conn, i Index, refused *pgconn.PgError) (*Fault, error) {
	f := &Fault{
		What:   fmt.Sprintf("%s has rows that its index %s does not allow together: %s", i.Table, i.Name, strings.TrimSuffix(refused.Detail, ".")),
		Mend:   fmt.Sprintf("SELECT * FROM %s", i.Table),
		orders: i.orders,
	}
	if refused.Code != "23505" { // of an exclusion constraint: the two keys are all that there is
		return f, nil
	}
	var plain bool // else it may call a user's functions, which a superuser must not
	var keys []string
	var where string
	err := conn.QueryRow(ctx, `SELECT i.indexprs IS NULL AND i.indpred IS NULL,
  array_agg(pg_get_indexdef(i.indexrelid, k.n::int, false) || CASE WHEN k.o <> 0 THEN ' COLLATE ' || k.o::regcollation ELSE '' END ORDER BY k.n),
  CASE WHEN coalesce((to_jsonb(i)->>'indnullsnotdistinct')::bool, false) THEN 'true' ELSE string_agg(pg_get_indexdef(i.indexrelid, k.n::int, false) || ' IS NOT NULL', ' AND ') END
FROM pg_index i CROSS JOIN LATERAL unnest(i.indcollation::oid[]) WITH ORDINALITY k(o, n) WHERE i.indexrelid = $1 GROUP BY i.indexrelid`, i.OID).Scan(&plain, &keys, &where)
	if err != nil {
		return nil, fmt.Errorf("look for the key of %s: %w", i.Name, err)
	}
	if !plain {
		return f, nil
	}
	text := make([]string, len(keys))
	for n, key := range keys {
		text[n] = "(" + key + ")::text"
	}
	if _, err := conn.Exec(ctx, throughTables); err != nil {
		return nil, fmt.Errorf("look for duplicates in %s: %w", i.Table, err)
	}
	rows, err := conn.Query(ctx, fmt.Sprintf(`SELECT ARRAY[%s], (array_agg(ctid::text))[1:%d], count(*), count(*) OVER () FROM ONLY %s WHERE %s GROUP BY %s HAVING count(*) > 1 LIMIT %d`,
		strings.Join(text, ", "), shown, i.Table, where, strings.Join(keys, ", "), shown))
	if err != nil {
		return nil, fmt.Errorf("look for duplicates in %s: %w", i.Table, err)
	}
	var key []*string
	var at, places, told []string
	var count, all int
	_, err = pgx.ForEachRow(rows, []any{&key, &at, &count, &all}, func() error {
		values := make([]string, len(key))
		for n, v := range key {
			if values[n] = "NULL"; v != nil {
				values[n] = "'" + *v + "'"
			}
		}
		told = append(told, fmt.Sprintf("%d rows with %s", count, strings.Join(values, ", ")))
		places = append(places, at...)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("look for duplicates in %s: %w", i.Table, err)
	}
	if len(told) == 0 { // they were mended just now, or are to be found in another way
		return f, nil
	}
	if all > len(told) {
		told = append(told, fmt.Sprintf("%d more", all-len(told)))
	}
	f.What = fmt.Sprintf("%s has duplicates that its index %s does not allow: %s", i.Table, i.Name, strings.Join(told, ", "))
	f.Mend = fmt.Sprintf("SELECT ctid, * FROM %s WHERE ctid IN ('%s')", i.Table, strings.Join(places, "', '"))
	return f, nil
}

// breaches finds rows that comply no more with what rests on the order of text.
func (d Database) breaches(ctx context.Context, conn *pgx.Conn) (out []Fault, err error) {
	if _, err := conn.Exec(ctx, throughTables); err != nil {
		return nil, fmt.Errorf("look at partitions and constraints: %w", err)
	}
	for _, r := range d.rules {
		from := fmt.Sprintf("FROM %s WHERE NOT (%s)", r.Table, r.Condition)
		if !r.Plain {
			continue // it is told beforehand
		}
		var count int
		if err := conn.QueryRow(ctx, "SELECT count(*) "+from).Scan(&count); err != nil {
			return nil, fmt.Errorf("look for rows that break %s: %w", r.What, err)
		}
		if count > 0 {
			out = append(out, Fault{
				What: fmt.Sprintf("%d rows break %s in the order of this host, which no index fixes", count, r.What),
				Mend: "SELECT ctid, * " + from, orders: r.orders,
			})
		}
	}
	return out, nil
}
