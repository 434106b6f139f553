package maintain

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/internal/base/poll"
)

// AnalyzeSession is the application_name of the sessions of [AnalyzeAfterPromotion]. A switchover does not wait for them.
const AnalyzeSession = "pgha analyze"

const (
	// analyzePause precedes each table and database. The cost delay alone would not slow down the analysis of many small tables.
	analyzePause = 50 * time.Millisecond
	// yieldInterval is how long a statement may wait for the analysis. Autovacuum yields after one second.
	yieldInterval = 200 * time.Millisecond
)

// promotionSQL returns the time of the promotion, which wrote the timeline's history file, and the databases. It returns no row if
// the server was never promoted or autovacuum is off.
const promotionSQL = `SELECT modification,
	ARRAY(SELECT datname::text FROM pg_database WHERE ` + pgsession.Connectable + ` AND NOT datistemplate ORDER BY oid)
FROM pg_stat_file('pg_wal/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '.history', true)
WHERE modification IS NOT NULL AND current_setting('autovacuum')::bool AND current_setting('track_counts')::bool`

// staleTablesSQL lists the tables that were not analyzed since $1. It omits small tables, and catalogs of ordinary size.
// pg_relation_size would wait for locks, and relpages is 0 for a table that was loaded just before the promotion.
const staleTablesSQL = `SELECT c.oid FROM pg_class c
WHERE relkind IN ('r', 'm') AND relpersistence = 'p' AND c.oid <> 'pg_statistic'::regclass
	AND greatest(pg_stat_get_last_analyze_time(c.oid), pg_stat_get_last_autoanalyze_time(c.oid), '-infinity') < $1
	AND coalesce((SELECT option_value::bool FROM pg_options_to_table(reloptions) WHERE option_name = 'autovacuum_enabled'), true)
	AND (pg_stat_file(pg_relation_filepath(c.oid), true)).size >= CASE WHEN c.oid < 16384 THEN 8388608 ELSE 65536 END`

// yieldSQL terminates session $1 if it delays another. Commands that drop, rename or copy a database do not wait for a lock: they
// lock the database and then wait up to five seconds for its sessions to end.
const yieldSQL = `SELECT pg_terminate_backend(a.pid) FROM pg_stat_activity a
WHERE a.pid = $1 AND a.application_name = current_setting('application_name') AND EXISTS (
	WITH locks AS MATERIALIZED (SELECT * FROM pg_locks)
	SELECT FROM locks WHERE classid = 'pg_database'::regclass AND objid = a.datid AND mode IN ('ShareLock', 'AccessExclusiveLock')
	UNION ALL
	SELECT FROM locks held, locks wanted WHERE held.pid = a.pid AND wanted.pid <> a.pid AND NOT wanted.granted
		AND (held.database = wanted.database AND held.relation = wanted.relation
			OR held.virtualxid = wanted.virtualxid OR held.transactionid = wanted.transactionid))`

// analysis is one pass over the databases of a promoted server.
type analysis struct {
	server   pgsession.Local
	monitor  *pgx.Conn
	promoted time.Time
	analyzed int
}

// AnalyzeAfterPromotion analyzes the tables that were not analyzed since the server's promotion, and returns their number.
// PostgreSQL does not replicate the counts of dead rows that start autovacuum; ANALYZE estimates them again.
//
// The server's own statistics record the progress, so another call continues after an error. server.User must be a superuser.
func AnalyzeAfterPromotion(ctx context.Context, server pgsession.Local) (analyzed int, err error) {
	server.Timeout = time.Minute
	a := analysis{server: server}
	a.monitor, err = a.server.Open(ctx, "postgres", map[string]string{"application_name": AnalyzeSession})
	if err != nil {
		return 0, err
	}
	defer func() { _ = a.monitor.Close(ctx) }()
	var databases []string
	if err := a.monitor.QueryRow(ctx, promotionSQL).Scan(&a.promoted, &databases); err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return 0, fmt.Errorf("list databases: %w", err)
	}
	for _, database := range databases {
		if failure := a.analyzeDatabase(ctx, database); failure != nil && !pgsession.IsGone(failure) {
			err = fmt.Errorf("analyze database %s: %w", database, failure)
		}
	}
	return a.analyzed, err
}

// analyzeDatabase continues after a table has failed, and returns the last error.
func (a *analysis) analyzeDatabase(ctx context.Context, database string) (err error) {
	var tables []uint32
	var tableErr error
	// Each table gets one attempt. A session that had to yield is replaced.
	for first := true; err == nil && (first || len(tables) > 0); first = false {
		err = a.withYieldingSession(ctx, database, func(ctx context.Context, conn *pgx.Conn) error {
			if first {
				if err := conn.QueryRow(ctx, "SELECT ARRAY("+staleTablesSQL+" ORDER BY 1)", a.promoted).Scan(&tables); err != nil {
					return err
				}
			}
			for ; poll.Sleep(ctx, analyzePause) && len(tables) > 0 && !conn.IsClosed(); tables = tables[1:] {
				if err := a.analyzeTable(ctx, conn, tables[0]); err != nil {
					tableErr = err
				}
			}
			return context.Cause(ctx)
		})
	}
	return errors.Join(err, tableErr)
}

func (a *analysis) analyzeTable(ctx context.Context, conn *pgx.Conn, table uint32) error {
	var name string
	err := conn.QueryRow(ctx, "SELECT oid::regclass::text FROM ("+staleTablesSQL+") t WHERE oid = $2", a.promoted, table).Scan(&name)
	if errors.Is(err, pgx.ErrNoRows) { // dropped or analyzed in the meantime
		return nil
	}
	if err != nil {
		return err
	}
	if err := pgsession.ExecInDialect(ctx, conn, "ANALYZE "+name); err != nil {
		return fmt.Errorf("table %s: %w", name, err)
	}
	a.analyzed++
	return nil
}

// withYieldingSession calls work with a throttled session that is terminated as soon as it delays another.
func (a *analysis) withYieldingSession(ctx context.Context, database string, work func(context.Context, *pgx.Conn) error) error {
	if err := a.monitor.Ping(ctx); err != nil { // the server may be a replica by now
		return err
	}
	conn, err := a.server.Open(ctx, database, map[string]string{
		"vacuum_cost_delay": "20ms", "vacuum_cost_limit": "200", "maintenance_io_concurrency": "0",
		"statement_timeout": "30min", "synchronous_commit": "local", "application_name": AnalyzeSession,
		"lock_timeout":                     "50ms",  // a wait of deadlock_timeout would cancel autovacuum
		"client_connection_check_interval": "200ms", // ends the statement if the daemon stops
	})
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	var wg sync.WaitGroup
	defer wg.Wait()
	working, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	pid := conn.PgConn().PID()
	wg.Go(func() {
		for poll.Sleep(working, yieldInterval) {
			if _, err := a.monitor.Exec(ctx, yieldSQL, pid); err != nil {
				stop(err)
			}
		}
	})
	return work(working, conn)
}
