package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// Replay is the state of WAL replay on a standby.
type Replay struct {
	Received, Replayed uint64
	Paused             bool
	Busy               bool // replay computes or waits for the disk
	Blocked            bool // replay waits for a session
	BlockedByLock      bool // in other conflicts, PostgreSQL does not reveal the session
	DelayConfigured    bool // the operator has set max_standby_streaming_delay
}

// Backlog returns the bytes of WAL that a promotion would have to replay.
func (r Replay) Backlog() uint64 { return r.Received - r.Replayed }

const (
	blockedStartupSQL = `SELECT pid, wait_event_type, wait_event FROM pg_stat_activity
 WHERE backend_type = 'startup' AND (wait_event_type IN ('Lock', 'BufferPin') OR wait_event LIKE 'RecoveryConflict%')`

	replaySQL = `
SELECT (greatest(pg_last_wal_receive_lsn(), replayed) - '0/0')::int8, (replayed - '0/0')::int8, pg_is_wal_replay_paused(),
       EXISTS (` + blockedStartupSQL + `), EXISTS (` + blockedStartupSQL + ` AND wait_event_type = 'Lock'),
       (SELECT source <> 'default' FROM pg_settings WHERE name = 'max_standby_streaming_delay'),
       EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'startup' AND coalesce(wait_event_type, 'IO') IN ('IO', 'LWLock'))
  FROM pg_last_wal_replay_lsn() replayed`

	// PostgreSQL reveals only the holders of a lock. For other conflicts, the oldest snapshot is the best evidence.
	// A session that pins a buffer also locks its relation.
	terminateBlockersSQL = `
WITH startup AS (` + blockedStartupSQL + `),
blockers AS MATERIALIZED (
  SELECT a.* FROM pg_stat_activity a, startup s
   WHERE a.backend_type = 'client backend' AND a.pid <> pg_backend_pid()
     AND CASE WHEN s.wait_event_type = 'Lock'
         THEN a.pid IN (SELECT held.pid FROM pg_locks wanted JOIN pg_locks held USING (database, relation)
                         WHERE wanted.pid = s.pid AND NOT wanted.granted AND held.granted)
         WHEN s.wait_event_type = 'BufferPin' AND a.pid NOT IN (SELECT pid FROM pg_locks WHERE relation > 0 AND pid > 0) THEN false
         ELSE a.backend_xmin IS NOT NULL AND (a.client_addr IS NOT NULL OR a.application_name !~ '^(Patroni|pgha$|pgha internal$)') END
   ORDER BY age(a.backend_xmin) DESC NULLS LAST, a.xact_start LIMIT 1)
SELECT pid, coalesce(usename, '')::text, coalesce(datname, '')::text, application_name FROM blockers WHERE pg_terminate_backend(pid)`
)

// ReadReplay needs a superuser's session. It fails on a primary.
func ReadReplay(ctx context.Context, conn *pgx.Conn) (r Replay, err error) {
	row := conn.QueryRow(ctx, replaySQL)
	if err := row.Scan(&r.Received, &r.Replayed, &r.Paused, &r.Blocked, &r.BlockedByLock, &r.DelayConfigured, &r.Busy); err != nil {
		return Replay{}, fmt.Errorf("read the state of WAL replay: %w", err)
	}
	return r, nil
}

// TerminateReplayBlocker terminates one session that replay waits for and returns it. Its PID is 0 if there was none.
func TerminateReplayBlocker(ctx context.Context, conn *pgx.Conn) (s Session, err error) {
	rows, _ := conn.Query(ctx, terminateBlockersSQL) // ForEachRow returns the error
	if _, err := pgx.ForEachRow(rows, []any{&s.PID, &s.User, &s.Database, &s.Application}, func() error { return nil }); err != nil {
		return Session{}, fmt.Errorf("terminate the session that blocks WAL replay: %w", err)
	}
	return s, nil
}
