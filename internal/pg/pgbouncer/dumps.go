package pgbouncer

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5"
)

// The settings of pg_dump and pg_restore do not outlive the reset in the mode [Transaction], and they do not notice.

// ToolSession is the open transaction of one of these programs.
type ToolSession struct {
	Tool, Database string
	PID            int // of PostgreSQL's process
}

// toolSessions leaves a console that does not answer to the health check.
func (c Console) toolSessions(ctx context.Context) (out []ToolSession) {
	rows, _ := c.query(ctx, "SHOW SERVERS")
	for _, row := range rows {
		if tool := row["application_name"]; tool == "pg_dump" || tool == "pg_restore" {
			pid, _ := strconv.Atoi(row["remote_pid"]) // 0 matches no session
			out = append(out, ToolSession{Tool: tool, Database: row["database"], PID: pid})
		}
	}
	return out
}

// Dumps returns the sessions of pg_dump.
func (c Console) Dumps(ctx context.Context) []ToolSession {
	return slices.DeleteFunc(c.toolSessions(ctx), func(s ToolSession) bool { return s.Tool != "pg_dump" })
}

// CheckTools returns an error while pg_dump or pg_restore has a transaction open.
func (c Console) CheckTools(ctx context.Context) error {
	sessions := c.toolSessions(ctx)
	if len(sessions) == 0 {
		return nil
	}
	return fmt.Errorf("%s of database %q runs through the pooler, which resets its settings, so the result may be incomplete: "+
		"run it again through the direct port, see pgha help pooler", sessions[0].Tool, sessions[0].Database)
}

// stopDumpSQL finds the tables whose policies apply to a session's user. The session has read one if that is its last statement, or if
// it has locked an index, which the planner does until the transaction ends. pg_dump locks the tables themselves also for their
// definitions alone.
const stopDumpSQL = `WITH filtered AS MATERIALIZED (
	SELECT c.oid, format('%I.%I', n.nspname, c.relname) AS name, a.pid, a.query
	FROM pg_stat_activity a JOIN pg_roles r ON r.oid = a.usesysid, pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
	WHERE a.pid = $1 AND a.application_name = 'pg_dump' AND c.relrowsecurity AND NOT r.rolsuper AND NOT r.rolbypassrls
		AND (c.relforcerowsecurity OR NOT pg_has_role(r.oid, c.relowner, 'USAGE'))
), read AS MATERIALIZED (
	SELECT name, pid FROM filtered
	WHERE starts_with(query, 'COPY ' || name || ' ')
		OR oid IN (SELECT indrelid FROM pg_locks JOIN pg_index ON indexrelid = relation WHERE pid = $1)
	LIMIT 1
)
SELECT EXISTS (SELECT FROM filtered), coalesce((SELECT name FROM read WHERE pg_terminate_backend(pid)), '')`

// DumpVerdict is the result of [StopIncompleteDump].
type DumpVerdict struct {
	// IsAtRisk means that row-level security applies to the dump's user.
	IsAtRisk bool
	// StoppedAt is the table for which the dump was ended, or "".
	StoppedAt string
}

// StopIncompleteDump ends a dump that has read a table whose rows row-level security filters. Without the pooler, PostgreSQL refuses
// that statement itself. conn is a superuser's session in the dump's database.
func StopIncompleteDump(ctx context.Context, conn *pgx.Conn, dump ToolSession) (v DumpVerdict, err error) {
	if err := conn.QueryRow(ctx, stopDumpSQL, dump.PID).Scan(&v.IsAtRisk, &v.StoppedAt); err != nil {
		return v, fmt.Errorf("check the dump of database %q: %w", dump.Database, err)
	}
	return v, nil
}
