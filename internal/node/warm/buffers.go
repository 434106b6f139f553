package warm

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/pg/postgres"
)

const (
	// minNewPages (32 MB) must have been read before the buffers are listed again, so an idle server writes no WAL for the list.
	minNewPages = 4096
	// restPerBuffer keeps the query, which takes about 1 µs for each buffer, at 0.1 % of a core.
	restPerBuffer = time.Millisecond
)

const bufferReadsSQL = `SELECT sum(blks_read)::bigint, (SELECT setting::bigint FROM pg_settings WHERE name = 'shared_buffers')
FROM pg_stat_database`

// declareBuffersSQL declares pg_buffercache's function in a transaction that is never committed. An installed extension would
// appear in dumps and conflict with the operator's own. The replication role disables event triggers.
const declareBuffersSQL = `BEGIN; SET LOCAL session_replication_role = replica; SET LOCAL statement_timeout = '30s';
CREATE FUNCTION pg_temp.pgha_buffers() RETURNS TABLE (id int, file oid, space oid, db oid, fork int2, page int8, dirty bool,
	uses int2, pins int) LANGUAGE c AS '$libdir/pg_buffercache', 'pg_buffercache_pages'`

// listBuffersSQL returns the page numbers for each file. In a FROM clause, the function would write a temporary file.
const listBuffersSQL = `SELECT concat(CASE space WHEN 1664 THEN 'global' WHEN 1663 THEN 'base/' || db
		ELSE format('pg_tblspc/%s/PG_%s_%s/%s', space, current_setting('server_version_num')::int / 10000, catalog_version_no, db) END,
	'/', file, (ARRAY['_fsm', '_vm', '_init'])[fork], '.' || nullif(segment, 0)), pages
FROM pg_control_system(), (
	SELECT (b).space, (b).db, (b).file, (b).fork, (b).page / 131072 AS segment, array_agg(((b).page % 131072)::int) AS pages
	FROM (SELECT pg_temp.pgha_buffers() AS b) buffers WHERE (b).file IS NOT NULL GROUP BY 1, 2, 3, 4, 5) files`

// bufferList holds the pages in the primary's shared_buffers. The kernel sees no reads of these pages, and so evicts the most used
// ones from its cache. The list may be old, because pages that were read since then are still in the page cache.
type bufferList struct {
	latest atomic.Value // map[string]bitmap

	refreshing sync.Mutex // guards the fields below
	reads      int64      // the server's count of page reads at the last attempt
	notBefore  time.Time
}

// files returns the buffered pages by path. The caller must not change them.
func (l *bufferList) files() map[string]bitmap {
	files, _ := l.latest.Load().(map[string]bitmap)
	return files
}

// covers reports whether the server has read few pages since the last attempt. A lower count follows a restart or a reset.
func (l *bufferList) covers(reads int64) bool { return reads >= l.reads && reads < l.reads+minNewPages }

// isCurrent reports whether refresh would keep the list. It spares an idle server a session.
func (l *bufferList) isCurrent(ctx context.Context, shared postgres.SharedSession) bool {
	l.refreshing.Lock()
	defer l.refreshing.Unlock()
	var reads int64
	err := shared(ctx, func(conn *pgx.Conn) error { return conn.QueryRow(ctx, bufferReadsSQL).Scan(&reads, nil) })
	return err == nil && l.covers(reads)
}

// refresh replaces the list if that is due. After an error, the previous list remains.
func (l *bufferList) refresh(ctx context.Context, now time.Time, connect func(context.Context) (*pgx.Conn, error)) error {
	l.refreshing.Lock()
	defer l.refreshing.Unlock()
	if now.Before(l.notBefore) {
		return nil
	}
	conn, err := connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }() // rolls back
	var reads, buffers int64
	if err := conn.QueryRow(ctx, bufferReadsSQL).Scan(&reads, &buffers); err != nil {
		return err
	}
	if l.covers(reads) {
		return nil
	}
	l.reads, l.notBefore = reads, now.Add(time.Duration(buffers)*restPerBuffer)
	if _, err := conn.Exec(ctx, declareBuffersSQL); err != nil {
		return err
	}
	var path string
	var pages []int32
	files := map[string]bitmap{}
	rows, _ := conn.Query(ctx, listBuffersSQL) // ForEachRow returns the error
	_, err = pgx.ForEachRow(rows, []any{&path, &pages}, func() error {
		buffered := make(bitmap, slices.Max(pages)/8+1)
		for _, page := range pages {
			buffered[page/8] |= 1 << (page % 8)
		}
		files[path] = buffered
		return nil
	})
	if err == nil {
		l.latest.Store(files)
	}
	return err
}

// CountDirtyPages returns the number of pages that a primary's next checkpoint must write. The caller must then close conn.
func CountDirtyPages(ctx context.Context, conn *pgx.Conn) (count int64, err error) {
	if _, err := conn.Exec(ctx, declareBuffersSQL); err != nil {
		return 0, err
	}
	err = conn.QueryRow(ctx, "SELECT count(*) FROM (SELECT pg_temp.pgha_buffers() AS b) buffers WHERE (b).dirty").Scan(&count)
	return count, err
}
