package schemacheck

import (
	"context"

	"github.com/jackc/pgx/v5"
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

func readDependents(ctx context.Context, conn *pgx.Conn, columns []Column) ([]string, error) {
	if len(columns) == 0 {
		return nil, nil
	}
	var tables []uint32
	for _, c := range columns {
		tables = append(tables, c.OID)
	}
	rows, _ := conn.Query(ctx, dependentsSQL, tables) // CollectRows returns the error
	return pgx.CollectRows(rows, pgx.RowTo[string])
}
