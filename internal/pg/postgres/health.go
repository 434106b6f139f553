package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
)

// ClientSlotsSQL is an expression for the number of connection slots that ordinary users may take.
const ClientSlotsSQL = `current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
	- coalesce(current_setting('reserved_connections', true)::int, 0)`

// Health holds the facts that decide whether a running server can commit, or replay WAL.
type Health struct {
	// OldestDatabase is closest to wraparound. XIDAge and MultiXactAge are its ages.
	OldestDatabase           string
	XIDAge, MultiXactAge     int64
	Connections, ClientSlots int
	// Databases are the application's databases: all that accept connections, except postgres and templates.
	Databases []string
	// InvalidDatabases remain from an interrupted DROP DATABASE.
	InvalidDatabases []string
	ChecksumFailures int64
	// CronStopped is set on a primary that preloads pg_cron and has its database, but no scheduler.
	CronStopped bool
	// LostSlot is a replication slot whose WAL was removed, or "".
	LostSlot string
	// WaitingCommit identifies the oldest commit that waits for a synchronous standby, or is "".
	WaitingCommit string
	ReplayPaused  bool
	// ReplayConflict is set while replay waits for a session. Blocker is that session, if PostgreSQL reveals it.
	ReplayConflict bool
	Blocker        Session
}

// Session names a client session. It omits the query, which may contain secrets.
type Session struct {
	PID                         int
	User, Database, Application string
}

const (
	healthSQL = `
SELECT d.datname::text, age(d.datfrozenxid), mxid_age(d.datminmxid), a.clients, ` + ClientSlotsSQL + `,
       ARRAY(SELECT datname::text FROM pg_database WHERE ` + pgsession.Connectable + ` AND NOT datistemplate AND datname <> 'postgres'),
       ARRAY(SELECT datname::text FROM pg_database WHERE ` + pgsession.Invalid + ` ORDER BY datname),
       (SELECT coalesce(sum(checksum_failures), 0)::int8 FROM pg_stat_database),
       (SELECT coalesce(min(slot_name::text), '') FROM pg_replication_slots WHERE wal_status = 'lost' AND NOT temporary),
       coalesce(a.waiting, ''), CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() ELSE false END, a.conflicts > 0,
       a.schedulers = 0 AND NOT pg_is_in_recovery() AND current_setting('shared_preload_libraries') ~ 'pg_cron'
         AND EXISTS (SELECT FROM pg_database WHERE datname = current_setting('cron.database_name', true) AND ` + pgsession.Connectable + `)
  FROM pg_database d,
       (SELECT count(*) FILTER (WHERE backend_type = 'client backend') AS clients,
               count(*) FILTER (WHERE backend_type = 'pg_cron launcher') AS schedulers,
               min(concat_ws(' ', extract(epoch FROM query_start), pid, backend_xid)) FILTER (WHERE wait_event = 'SyncRep') AS waiting,
               count(*) FILTER (WHERE backend_type = 'startup'
                                  AND (wait_event_type IN ('Lock', 'BufferPin') OR wait_event LIKE 'RecoveryConflict%')) AS conflicts
          FROM pg_stat_get_activity(NULL)) a
 WHERE NOT ` + pgsession.Invalid + `
 ORDER BY greatest(age(d.datfrozenxid), mxid_age(d.datminmxid)) DESC, d.datallowconn DESC LIMIT 1`

	// pg_blocking_pids ignores the startup process. For a snapshot conflict, the oldest snapshot is the best evidence.
	blockerSQL = `
SELECT a.pid, coalesce(a.usename, '')::text, coalesce(a.datname, '')::text, a.application_name
  FROM pg_stat_activity a, pg_stat_activity s
 WHERE s.backend_type = 'startup' AND a.backend_type = 'client backend' AND a.pid <> pg_backend_pid()
   AND (s.wait_event = 'RecoveryConflictSnapshot' AND a.backend_xmin IS NOT NULL
        OR a.pid IN (SELECT held.pid FROM pg_locks wanted JOIN pg_locks held USING (database, relation)
                      WHERE wanted.pid = s.pid AND NOT wanted.granted AND held.granted))
 ORDER BY age(a.backend_xmin) DESC NULLS LAST, a.xact_start LIMIT 1`
)

// ReadHealth needs a superuser's session. It takes no transaction ID and writes no WAL.
func ReadHealth(ctx context.Context, conn *pgx.Conn) (Health, error) {
	var h Health
	err := conn.QueryRow(ctx, healthSQL).Scan(&h.OldestDatabase, &h.XIDAge, &h.MultiXactAge, &h.Connections, &h.ClientSlots,
		&h.Databases, &h.InvalidDatabases, &h.ChecksumFailures, &h.LostSlot, &h.WaitingCommit, &h.ReplayPaused, &h.ReplayConflict,
		&h.CronStopped)
	if err == nil && h.ReplayConflict {
		b := &h.Blocker
		rows, _ := conn.Query(ctx, blockerSQL) // ForEachRow returns the error
		_, err = pgx.ForEachRow(rows, []any{&b.PID, &b.User, &b.Database, &b.Application}, func() error { return nil })
	}
	if err != nil {
		return Health{}, fmt.Errorf("check whether PostgreSQL can commit: %w", err)
	}
	return h, nil
}
