package schemacheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// dependentsSQL lists what may fail once columns of the tables $1 are bigint, the likeliest first. PostgreSQL allows that change,
// because it does not track the bodies of functions. Any query may pass a key to a function for integer, which then "does not exist".
const dependentsSQL = `
WITH RECURSIVE family (oid) AS (SELECT unnest($1::oid[]) UNION SELECT inhrelid FROM pg_inherits JOIN family ON inhparent = oid),
tables AS (SELECT oid, relname, reltype, relnamespace FROM pg_class JOIN family USING (oid)),
found (rank, name) AS (
    SELECT 1, format('trigger %I on %s', tgname, tgrelid::regclass) FROM pg_trigger
     WHERE tgrelid IN (TABLE family) AND NOT tgisinternal AND tgparentid = 0
    UNION
    SELECT 2, format('publication %I', pubname) FROM pg_publication p
     WHERE puballtables OR EXISTS (
           SELECT FROM pg_depend entry JOIN pg_depend target USING (classid, objid), tables t
            WHERE entry.refclassid = p.tableoid AND entry.refobjid = p.oid AND target.refobjid IN (t.oid, t.relnamespace))
    UNION
    SELECT CASE WHEN proargtypes::oid[] || prorettype && ARRAY(SELECT reltype FROM tables)
                  OR prosrc ~* (SELECT '(^|\W)(' || string_agg(regexp_replace(relname, '\W', '.', 'g'), '|') || ')(\W|$)'
                                  FROM tables WHERE oid = ANY ($1)) THEN 3
                WHEN proargtypes::oid[] && '{int2,int4,int2[],int4[]}'::regtype[]::oid[] THEN 4 END, 'function ' || oid::regprocedure
      FROM pg_proc p WHERE oid >= 16384 AND pronamespace::regnamespace::text !~ '^pg_'
       AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = p.tableoid AND objid = p.oid AND deptype IN ('e', 'i'))
)
SELECT name FROM found WHERE rank IS NOT NULL ORDER BY rank, name`

// unknownDependents stands for the dependents of a key whose search has timed out. Its remedy then has no SQL that could break them.
const unknownDependents = "triggers or functions that pgha had no time to find"

// addDependents finds the dependents of the most urgent keys first. It uses half of the time that ctx has left, so that the keys
// are reported in any case.
func addDependents(ctx context.Context, conn *pgx.Conn, keys []Key) error {
	budget := time.Minute
	if deadline, ok := ctx.Deadline(); ok {
		budget = time.Until(deadline) / 2
	}
	end := time.Now().Add(budget)
	byUrgency := make([]*Key, len(keys))
	for i := range keys {
		byUrgency[i] = &keys[i]
	}
	slices.SortStableFunc(byUrgency, func(a, b *Key) int { return cmp.Compare(b.Usage(), a.Usage()) })
	for _, k := range byUrgency {
		found, err := readDependents(ctx, conn, k.Columns, time.Until(end))
		if err != nil {
			return err
		}
		k.Dependents = found
	}
	return nil
}

// readDependents leaves the timeout to the server, because the end of a context would close the session.
func readDependents(ctx context.Context, conn *pgx.Conn, columns []Column, timeout time.Duration) (found []string, err error) {
	if len(columns) == 0 {
		return nil, nil
	}
	if timeout < time.Millisecond {
		return []string{unknownDependents}, nil
	}
	var tables []uint32
	for _, c := range columns {
		tables = append(tables, c.OID)
	}
	err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, fmt.Sprint("SET LOCAL statement_timeout = ", timeout.Milliseconds())); err != nil {
			return err
		}
		rows, _ := tx.Query(ctx, dependentsSQL, tables) // CollectRows returns the error
		found, err = pgx.CollectRows(rows, pgx.RowTo[string])
		return err
	})
	const queryCanceled = "57014"
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == queryCanceled {
		return []string{unknownDependents}, nil
	}
	return found, err
}
