package schemacheck

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
)

// invalidIndexesSQL recognizes CREATE, REINDEX and DROP INDEX CONCURRENTLY by their lock on the table: the progress view omits the
// last, and names only one index. The index of a partitioned table is invalid by design until each partition has a valid
// one. It stays invalid if the last of these became valid through REINDEX.
const invalidIndexesSQL = `
SELECT indexrelid::regclass::text, indrelid::regclass::text, indisunique, NOT indislive OR relname ~ '_cc(new|old)\d*$',
       coalesce(child::regclass::text, '')
  FROM pg_index JOIN pg_class c ON c.oid = indexrelid,
       LATERAL (SELECT min(inhrelid), count(*) FROM pg_inherits JOIN pg_index p ON p.indexrelid = inhrelid
                 WHERE inhparent = c.oid AND p.indisvalid) attached (child, children)
 WHERE NOT indisvalid AND relpersistence <> 't'
   AND (relkind = 'i' OR children > 0 AND children = (SELECT count(*) FROM pg_inherits WHERE inhparent = indrelid))
   AND NOT EXISTS (SELECT FROM pg_locks l JOIN pg_stat_activity a USING (pid)
                    WHERE relation = indrelid AND mode = 'ShareUpdateExclusiveLock' AND granted AND datname = current_database()
                      AND backend_type <> 'autovacuum worker'
                      AND pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum UNION ALL SELECT pid FROM pg_stat_progress_analyze))
 ORDER BY 1`

// InvalidIndex is an index that an interrupted or failed command has left behind.
type InvalidIndex struct {
	Name, Table string
	Unique      bool
	Leftover    bool   // of REINDEX or DROP INDEX, so that nothing needs it
	Child       string // of a partitioned index: one of its partitions, which are all valid
}

// ReadInvalidIndexes returns the invalid indexes that no session is working on.
func ReadInvalidIndexes(ctx context.Context, conn *pgx.Conn) ([]InvalidIndex, error) {
	if err := UseUTF8(ctx, conn); err != nil {
		return nil, err
	}
	var exist bool // the usual answer is much cheaper than planning the full query
	if err := conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_index WHERE NOT indisvalid)").Scan(&exist); err != nil || !exist {
		return nil, err
	}
	first, err := listInvalidIndexes(ctx, conn)
	if err != nil {
		return nil, err
	}
	// A build can finish between a query's snapshot and its look at the locks.
	second, err := listInvalidIndexes(ctx, conn)
	return slices.DeleteFunc(second, func(i InvalidIndex) bool { return !slices.Contains(first, i) }), err
}

func listInvalidIndexes(ctx context.Context, conn *pgx.Conn) ([]InvalidIndex, error) {
	rows, _ := conn.Query(ctx, invalidIndexesSQL) // CollectRows returns the error
	indexes, err := pgx.CollectRows(rows, pgx.RowToStructByPos[InvalidIndex])
	if err != nil {
		return nil, fmt.Errorf("list invalid indexes: %w", err)
	}
	return indexes, nil
}

// RepairSQL returns SQL that blocks reads and writes only briefly, if at all. PostgreSQL runs an index's functions as its owner.
func (i InvalidIndex) RepairSQL() string {
	if i.Child != "" {
		return "SET lock_timeout = 1000; ALTER INDEX " + i.Name + " ATTACH PARTITION " + i.Child
	}
	if i.Leftover {
		return "DROP INDEX CONCURRENTLY " + i.Name
	}
	return "REINDEX INDEX CONCURRENTLY " + i.Name
}
