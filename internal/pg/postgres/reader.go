package postgres

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/singleflight"

	"pgha/internal/base/pgsession"
)

const (
	sessionsSQL = `
SELECT count(*) FILTER (WHERE state = 'active' AND NOT own), count(*) FILTER (WHERE state = 'idle' OR own),
       count(*) FILTER (WHERE state LIKE 'idle in transaction%' AND NOT own), count(*),
       count(*) FILTER (WHERE wait_event_type = 'Lock'),
       coalesce(extract(epoch FROM max(clock_timestamp() - xact_start) FILTER (WHERE NOT own)), 0)::float8,
       current_setting('max_connections')::int4,
       (SELECT max(greatest(age(datfrozenxid), mxid_age(datminmxid))) FROM pg_database)::int8,
       count(*) FILTER (WHERE state = 'active' AND NOT own AND wait_event IS NULL),
       count(*) FILTER (WHERE state = 'active' AND NOT own AND (wait_event_type = 'IO' OR wait_event = 'WALWrite')),
       count(*) FILTER (WHERE state = 'active' AND NOT own AND wait_event_type = 'Lock'),
       count(*) FILTER (WHERE state = 'active' AND NOT own AND wait_event = 'SyncRep')
  FROM (SELECT *, application_name = '` + appName + `' AS own FROM pg_stat_get_activity(NULL) WHERE backend_type = 'client backend') a`

	// The row without a database name covers shared objects.
	countersSQL = `
SELECT coalesce(sum(xact_commit) FILTER (WHERE datname <> 'postgres' OR alone), 0)::int8, sum(xact_rollback)::int8, sum(deadlocks)::int8,
       sum(blks_read)::int8, sum(blks_hit)::int8, sum(temp_bytes)::int8, coalesce(sum(checksum_failures), 0)::int8
  FROM pg_stat_database, (SELECT count(*) = 1 AS alone FROM pg_database WHERE NOT datistemplate) o`

	archiverSQL = `
SELECT archived_count, failed_count, coalesce(last_failed_time > coalesce(last_archived_time, '-infinity'), false) FROM pg_stat_archiver`

	// A standby's copy of a logical slot may start in WAL that the standby never had, yet PostgreSQL reports it as intact.
	// Comparing with the oldest WAL file name detects this.
	slotsSQL = `
SELECT slot_name::text, active, greatest(coalesce(pg_wal_lsn_diff(w.lsn, restart_lsn), 0), 0)::int8,
       coalesce(database, '')::text, coalesce(plugin, '')::text, temporary,
       coalesce(wal_status = 'lost' OR CASE WHEN plugin IS NOT NULL AND pg_is_in_recovery()
         THEN upper(lpad(to_hex(div(at, 4294967296)::int8), 8, '0') || lpad(to_hex(div(mod(at, 4294967296), pg_size_bytes(current_setting('wal_segment_size')))::int8), 8, '0'))
              COLLATE "C" < (SELECT min(substr(name, 9) COLLATE "C") FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$')
         END, false)
  FROM pg_replication_slots, LATERAL (SELECT restart_lsn - '0/0'::pg_lsn AS at) a,
       (SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END AS lsn) w
 ORDER BY 1`

	walSizeSQL = `SELECT coalesce(sum(size), 0)::int8 FROM pg_ls_waldir()`

	databaseSizesSQL = `
SELECT datname::text, coalesce(pg_database_size(oid), 0) AS size FROM pg_database
 WHERE ` + pgsession.Connectable + ` ORDER BY size DESC, datname`
)

// checkpointsSQL returns the query for the checkpoint counters, which moved to another view in PostgreSQL 17.
func checkpointsSQL(major int) string {
	if major >= 17 {
		return `SELECT num_timed, num_requested FROM pg_stat_checkpointer`
	}
	return `SELECT checkpoints_timed, checkpoints_req FROM pg_stat_bgwriter`
}

// ReaderConfig configures a Reader.
type ReaderConfig struct {
	SocketDir string // contains PostgreSQL's unix socket
	Port      uint16 // part of the socket's name
	User      string // a member of pg_monitor
	// Timeout bounds one Stats call, including connecting; 2 s when 0.
	Timeout time.Duration
}

// Reader reads the statistics of one PostgreSQL. It keeps one connection. Its
// methods may be called from any goroutine.
type Reader struct {
	target   endpoint
	inFlight singleflight.Group
	ctx      context.Context
	cancel   context.CancelFunc

	mu   sync.Mutex // held during a query
	conn *pgx.Conn  // nil before the first query and after a failure
}

// NewReader returns a Reader. It does not connect yet.
func NewReader(cfg ReaderConfig) *Reader {
	if cfg.Timeout <= 0 {
		cfg.Timeout = 2 * time.Second
	}
	r := &Reader{target: endpoint{dir: cfg.SocketDir, port: cfg.Port, user: cfg.User, timeout: cfg.Timeout}}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Close cancels any query in flight and closes the connection. Later Stats calls fail.
func (r *Reader) Close() {
	r.cancel()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dropConn()
}

// Stats queries the current statistics. Concurrent callers share one result. It fails if there is no response within Timeout or
// before ctx is done.
func (r *Reader) Stats(ctx context.Context) (Stats, error) {
	result := r.inFlight.DoChan("", func() (any, error) { return r.stats() })
	select {
	case <-ctx.Done():
		return Stats{}, fmt.Errorf("read PostgreSQL's statistics: %w", ctx.Err())
	case a := <-result:
		if a.Err != nil {
			return Stats{}, fmt.Errorf("read PostgreSQL's statistics: %w", a.Err)
		}
		s, _ := a.Val.(Stats)
		return s, nil
	}
}

func (r *Reader) stats() (Stats, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	ctx, cancel := context.WithTimeout(r.ctx, r.target.timeout)
	defer cancel()
	for {
		reused := r.conn != nil
		if !reused {
			conn, err := dial(ctx, r.target, acceptAnyListener)
			if err != nil {
				return Stats{}, err
			}
			r.conn = conn
		}
		s, err := readStats(ctx, r.conn)
		if err == nil {
			return s, nil
		}
		broken := r.conn.IsClosed()
		r.dropConn()
		// Retry on a stale connection: the server may have restarted since the last query.
		if !broken || !reused || ctx.Err() != nil {
			return Stats{}, err
		}
	}
}

// Borrow runs f on the Reader's connection, and reports whether that connection is open. Stats waits meanwhile.
func (r *Reader) Borrow(f func(*pgx.Conn)) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conn == nil || r.conn.IsClosed() {
		return false
	}
	f(r.conn)
	return !r.conn.IsClosed()
}

func (r *Reader) dropConn() {
	if r.conn != nil {
		forceClose(r.conn)
		r.conn = nil
	}
}

// acceptAnyListener is safe because only PostgreSQL's user can create the socket.
func acceptAnyListener(net.Conn) error { return nil }

func readStats(ctx context.Context, conn *pgx.Conn) (Stats, error) {
	s := Stats{At: time.Now()}
	c, w := &s.Connections, &s.Waits
	var all int
	var oldest float64
	err := conn.QueryRow(ctx, sessionsSQL).Scan(&c.Active, &c.Idle, &c.IdleInTransaction, &all,
		&s.LocksWaiting, &oldest, &s.ConnectionsMax, &s.WraparoundAge, &w.CPU, &w.Disk, &w.Lock, &w.Replica)
	if err != nil {
		return s, fmt.Errorf("sessions: %w", err)
	}
	c.Other = all - c.Active - c.Idle - c.IdleInTransaction
	w.Other = c.Active - w.CPU - w.Disk - w.Lock - w.Replica
	s.OldestTransaction = max(time.Duration(oldest*float64(time.Second)), 0)
	err = conn.QueryRow(ctx, countersSQL).Scan(&s.Commits, &s.Rollbacks, &s.Deadlocks,
		&s.BlocksRead, &s.BlocksHit, &s.TempBytes, &s.ChecksumFailures)
	if err != nil {
		return s, fmt.Errorf("databases: %w", err)
	}
	if err := conn.QueryRow(ctx, checkpointsSQL(serverMajor(conn))).Scan(&s.CheckpointsTimed, &s.CheckpointsRequested); err != nil {
		return s, fmt.Errorf("checkpoints: %w", err)
	}
	if err := conn.QueryRow(ctx, archiverSQL).Scan(&s.Archived, &s.ArchiveFails, &s.ArchiveFailing); err != nil {
		return s, fmt.Errorf("archiver: %w", err)
	}
	rows, _ := conn.Query(ctx, slotsSQL)
	s.Slots, err = pgx.CollectRows(rows, pgx.RowToStructByPos[Slot])
	if err != nil {
		return s, fmt.Errorf("slots: %w", err)
	}
	return s, nil
}

// serverMajor returns the major version from the server_version reported at login, such as "15.14 (Debian 15.14-0+deb12u1)" or "18beta1".
func serverMajor(conn *pgx.Conn) int {
	text := conn.PgConn().ParameterStatus("server_version")
	end := strings.IndexFunc(text, func(r rune) bool { return r < '0' || r > '9' })
	if end < 0 {
		end = len(text)
	}
	major, _ := strconv.Atoi(text[:end]) // 0 selects the queries for old versions
	return major
}

// Sizes returns the size of the WAL and of up to limit of the largest databases, using a separate connection. It may take as long
// as timeout and makes the server stat every file, so call it rarely.
func (r *Reader) Sizes(ctx context.Context, limit int, timeout time.Duration) (Sizes, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	target := r.target
	target.timeout = timeout
	conn, err := dial(ctx, target, acceptAnyListener)
	if err != nil {
		return Sizes{}, fmt.Errorf("read database and WAL sizes: %w", err)
	}
	defer forceClose(conn)
	s := Sizes{At: time.Now()}
	if err := conn.QueryRow(ctx, walSizeSQL).Scan(&s.WAL); err != nil {
		return Sizes{}, fmt.Errorf("read the size of PostgreSQL's WAL: %w", err)
	}
	rows, _ := conn.Query(ctx, databaseSizesSQL)
	s.Databases, err = pgx.CollectRows(rows, pgx.RowToStructByPos[DatabaseSize])
	if err != nil {
		return Sizes{}, fmt.Errorf("read the sizes of databases: %w", err)
	}
	for _, d := range s.Databases {
		s.Total += d.Bytes
	}
	s.Databases = s.Databases[:min(limit, len(s.Databases))]
	return s, nil
}
