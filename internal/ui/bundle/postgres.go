package bundle

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/internal/model/config"
	"pgha/internal/pg/postgres"
)

type diagnosticQuery struct {
	name, description, sql string
}

// diagnosticQueries work on both primaries and replicas. None selects a password column, and settings that may hold a password
// are shown by name only.
var diagnosticQueries = []diagnosticQuery{
	{"activity", "sessions and their waits, without query texts", `
		SELECT pid, usename, datname, application_name, client_addr, backend_type, state, wait_event_type, wait_event,
		  date_trunc('second', backend_start) AS started, now() - xact_start AS transaction_for, now() - state_change AS state_for,
		  pg_blocking_pids(pid) AS blocked_by, query_id
		FROM pg_stat_activity ORDER BY xact_start NULLS LAST LIMIT 2000`},
	{"replication", "connected replicas and their lag", `
		SELECT pid, usename, application_name, client_addr, state, sync_state, sent_lsn, write_lsn, flush_lsn, replay_lsn, write_lag, flush_lag, replay_lag
		FROM pg_stat_replication`},
	{"receiver", "the WAL receiver and its upstream server", `
		SELECT pid, status, receive_start_lsn, written_lsn, flushed_lsn, received_tli, last_msg_receipt_time, latest_end_lsn, slot_name, sender_host, sender_port
		FROM pg_stat_wal_receiver`},
	{"slots", "replication slots, and the WAL that they keep", `
		SELECT slot_name, slot_type, database, temporary, active, active_pid, xmin, catalog_xmin, restart_lsn, wal_status, safe_wal_size
		FROM pg_replication_slots`},
	{"settings", "settings that are not PostgreSQL's defaults", `
		SELECT name, CASE WHEN name ~ '(command|conninfo|password|secret|key)' AND setting <> '' AND name <> 'password_encryption' THEN '(set; not shown)' ELSE setting END AS setting,
		  unit, source, pending_restart
		FROM ` + pgsession.Configured + ` WHERE source <> 'default' OR pending_restart ORDER BY name`},
	{"databases", "databases: sizes, conflicts, transaction ID age", `
		SELECT d.datname, pg_size_pretty(pg_database_size(d.oid)) AS size, age(d.datfrozenxid) AS xid_age, s.numbackends, s.xact_commit, s.xact_rollback,
		  s.conflicts, s.deadlocks, s.temp_bytes, s.stats_reset
		FROM pg_database d LEFT JOIN pg_stat_database s ON s.datid = d.oid ORDER BY d.datname`},
	{"position", "role, timeline and positions in the WAL", `
		SELECT version(), pg_is_in_recovery() AS in_recovery, pg_postmaster_start_time() AS started, c.timeline_id, c.redo_lsn, c.checkpoint_time,
		  CASE WHEN pg_is_in_recovery() THEN pg_last_wal_receive_lsn() ELSE pg_current_wal_lsn() END AS lsn,
		  pg_last_wal_replay_lsn() AS replayed, pg_last_xact_replay_timestamp() AS last_replayed_commit
		FROM pg_control_checkpoint() c`},
	{"locks", "lock waits", `
		SELECT l.pid, l.locktype, l.mode, l.granted, l.relation::regclass AS relation, l.waitstart, pg_blocking_pids(l.pid) AS blocked_by
		FROM pg_locks l WHERE NOT l.granted ORDER BY l.waitstart LIMIT 1000`},
}

func postgresFiles(p config.Paths) []File {
	var out []File
	for _, v := range diagnosticQueries {
		out = append(out, File{"postgres-" + v.name + ".txt", "PostgreSQL: " + v.description, func(ctx context.Context) ([]byte, error) {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			conn, err := connect(ctx, p)
			if err != nil {
				return nil, err
			}
			defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
			return v.run(ctx, conn)
		}})
	}
	return out
}

func (q diagnosticQuery) run(ctx context.Context, conn *pgx.Conn) ([]byte, error) {
	// The simple protocol returns every type in PostgreSQL's text format.
	rows, err := conn.Query(ctx, q.sql, pgx.QueryExecModeSimpleProtocol)
	if err != nil {
		return nil, fmt.Errorf("query PostgreSQL: %w", err)
	}
	defer rows.Close()
	var b bytes.Buffer
	w := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	var cells []string
	for _, f := range rows.FieldDescriptions() {
		cells = append(cells, f.Name)
	}
	fmt.Fprintln(w, strings.Join(cells, "\t"))
	count := 0
	for rows.Next() {
		for i, raw := range rows.RawValues() {
			cells[i] = cmp.Or(strings.Join(strings.Fields(string(raw)), " "), "-")
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
		count++
	}
	if err := rows.Err(); err != nil {
		return nil, fmt.Errorf("query PostgreSQL: %w", err)
	}
	if err := w.Flush(); err != nil {
		return nil, err
	}
	fmt.Fprintf(&b, "(%d rows)\n", count)
	return b.Bytes(), nil
}

// connect opens a superuser connection over the local PostgreSQL's private socket. It needs root, but not the daemon.
func connect(ctx context.Context, p config.Paths) (*pgx.Conn, error) {
	cfg, err := config.Load(p.Config())
	if err != nil {
		return nil, err
	}
	c, err := postgres.SuperuserConfig(p.PostgresSocket(), cfg.Ports.Postgres)
	if err != nil {
		return nil, err
	}
	return pgsession.Connect(ctx, "PostgreSQL", pgsession.RevealTimeouts(c))
}
