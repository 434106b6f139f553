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
)

const (
	sessionsSQL = `
SELECT count(*) FILTER (WHERE state = 'active' AND NOT own), count(*) FILTER (WHERE state = 'idle' OR own),
       count(*) FILTER (WHERE state LIKE 'idle in transaction%' AND NOT own), count(*),
       count(*) FILTER (WHERE wait_event_type = 'Lock'),
       coalesce(extract(epoch FROM max(clock_timestamp() - xact_start) FILTER (WHERE NOT own)), 0)::float8,
       current_setting('max_connections')::int4,
       (SELECT max(greatest(age(datfrozenxid), mxid_age(datminmxid))) FROM pg_database)::int8
  FROM (SELECT *, application_name = '` + ownName + `' AS own FROM pg_stat_get_activity(NULL) WHERE backend_type = 'client backend') a`

	// In the row without a name are the objects that all databases share.
	countersSQL = `
SELECT coalesce(sum(xact_commit) FILTER (WHERE datname <> 'postgres' OR alone), 0)::int8, sum(xact_rollback)::int8, sum(deadlocks)::int8,
       sum(blks_read)::int8, sum(blks_hit)::int8, sum(temp_bytes)::int8, coalesce(sum(checksum_failures), 0)::int8
  FROM pg_stat_database, (SELECT count(*) = 1 AS alone FROM pg_database WHERE NOT datistemplate) o`

	archiverSQL = `
SELECT archived_count, failed_count, coalesce(last_failed_time > coalesce(last_archived_time, '-infinity'), false) FROM pg_stat_archiver`

	// A standby's copy of a logical slot may begin in WAL that the standby never had,
	// and PostgreSQL calls it whole: the name of its first file tells.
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
SELECT datname::text, coalesce(pg_database_size(oid), 0) AS size FROM pg_database WHERE datallowconn ORDER BY size DESC, datname LIMIT $1`
)

// checkpointsSQL asks the view that has them: another one from PostgreSQL 17 on.
func checkpointsSQL(major int) string {
	if major >= 17 {
		return `SELECT num_timed, num_requested FROM pg_stat_checkpointer`
	}
	return `SELECT checkpoints_timed, checkpoints_req FROM pg_stat_bgwriter`
}

// ReaderConfig is what a Reader needs to know.
type ReaderConfig struct {
	SocketDir string // with PostgreSQL's unix socket
	Port      uint16 // which names the socket
	User      string // a member of pg_monitor
	// Timeout bounds a question for Stats, the connecting included; 2 s when 0.
	Timeout time.Duration
}

// Reader reads the statistics of one PostgreSQL. It keeps one connection. Its
// methods may be called from any goroutine.
type Reader struct {
	to      endpoint
	asking  singleflight.Group
	life    context.Context
	endLife context.CancelFunc

	turn sync.Mutex // held by who asks
	conn *pgx.Conn  // nil before the first question, and after a failed one
}

// NewReader returns a Reader. It does not connect yet.
func NewReader(cfg ReaderConfig) *Reader {
	if cfg.Timeout <= 0 {
		cfg.Timeout = 2 * time.Second
	}
	r := &Reader{to: endpoint{cfg.SocketDir, cfg.Port, cfg.User, cfg.Timeout}}
	r.life, r.endLife = context.WithCancel(context.Background())
	return r
}

// Close ends a question that is out, and the connection. Later questions fail.
func (r *Reader) Close() {
	r.endLife()
	r.turn.Lock()
	defer r.turn.Unlock()
	r.drop()
}

// Stats asks PostgreSQL now. Who asks while a question is out shares its answer.
// It fails after the Timeout, or when ctx ends, if there is no answer.
func (r *Reader) Stats(ctx context.Context) (Stats, error) {
	answer := r.asking.DoChan("", func() (any, error) { return r.stats() })
	select {
	case <-ctx.Done():
		return Stats{}, fmt.Errorf("read PostgreSQL's statistics: %w", ctx.Err())
	case a := <-answer:
		if a.Err != nil {
			return Stats{}, fmt.Errorf("read PostgreSQL's statistics: %w", a.Err)
		}
		s, _ := a.Val.(Stats)
		return s, nil
	}
}

func (r *Reader) stats() (Stats, error) {
	r.turn.Lock()
	defer r.turn.Unlock()
	ctx, cancel := context.WithTimeout(r.life, r.to.timeout)
	defer cancel()
	for {
		reused := r.conn != nil
		if !reused {
			conn, err := dial(ctx, r.to, anybody)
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
		r.drop()
		// The server may have been started anew since the last question.
		if !broken || !reused || ctx.Err() != nil {
			return Stats{}, err
		}
	}
}

func (r *Reader) drop() {
	if r.conn != nil {
		discard(r.conn)
		r.conn = nil
	}
}

// anybody may listen: only PostgreSQL's user can make the socket.
func anybody(net.Conn) error { return nil }

func readStats(ctx context.Context, conn *pgx.Conn) (Stats, error) {
	s := Stats{At: time.Now()}
	c := &s.Connections
	var all int
	var oldest float64
	err := conn.QueryRow(ctx, sessionsSQL).Scan(&c.Active, &c.Idle, &c.IdleInTransaction, &all, &s.LocksWaiting, &oldest, &s.ConnectionsMax, &s.WraparoundAge)
	if err != nil {
		return s, fmt.Errorf("sessions: %w", err)
	}
	c.Other = all - c.Active - c.Idle - c.IdleInTransaction
	s.OldestTransaction = max(time.Duration(oldest*float64(time.Second)), 0)
	err = conn.QueryRow(ctx, countersSQL).Scan(&s.Commits, &s.Rollbacks, &s.Deadlocks, &s.BlocksRead, &s.BlocksHit, &s.TempBytes, &s.ChecksumFailures)
	if err != nil {
		return s, fmt.Errorf("databases: %w", err)
	}
	if err := conn.QueryRow(ctx, checkpointsSQL(majorOf(conn))).Scan(&s.CheckpointsTimed, &s.CheckpointsRequested); err != nil {
		return s, fmt.Errorf("checkpoints: %w", err)
	}
	if err := conn.QueryRow(ctx, archiverSQL).Scan(&s.Archived, &s.ArchiveFails, &s.ArchiveFailing); err != nil {
		return s, fmt.Errorf("archiver: %w", err)
	}
	rows, err := conn.Query(ctx, slotsSQL)
	if err == nil {
		s.Slots, err = pgx.CollectRows(rows, pgx.RowToStructByPos[Slot])
	}
	if err != nil {
		return s, fmt.Errorf("slots: %w", err)
	}
	return s, nil
}

// majorOf is the server's major version, as it has said when it was connected to:
// "15.14 (Debian 15.14-0+deb12u1)", or "18beta1".
func majorOf(conn *pgx.Conn) int {
	text := conn.PgConn().ParameterStatus("server_version")
	end := strings.IndexFunc(text, func(r rune) bool { return r < '0' || r > '9' })
	if end < 0 {
		end = len(text)
	}
	major, _ := strconv.Atoi(text[:end]) // 0 asks as of old
	return major
}

// Sizes asks for the size of the WAL and of the largest databases, at most most, on
// a connection of its own. It may take as long as timeout, and costs the server a
// look at every file: ask seldom.
func (r *Reader) Sizes(ctx context.Context, most int, timeout time.Duration) (Sizes, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	to := r.to
	to.timeout = timeout
	conn, err := dial(ctx, to, anybody)
	if err != nil {
		return Sizes{}, fmt.Errorf("read PostgreSQL's sizes: %w", err)
	}
	defer discard(conn)
	s := Sizes{At: time.Now()}
	if err := conn.QueryRow(ctx, walSizeSQL).Scan(&s.WAL); err != nil {
		return Sizes{}, fmt.Errorf("read the size of PostgreSQL's WAL: %w", err)
	}
	rows, err := conn.Query(ctx, databaseSizesSQL, most)
	if err == nil {
		s.Databases, err = pgx.CollectRows(rows, pgx.RowToStructByPos[DatabaseSize])
	}
	if err != nil {
		return Sizes{}, fmt.Errorf("read the sizes of databases: %w", err)
	}
	return s, nil
}
