package sqladmin

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// terminateSessions terminates the sessions that have oid in a column of pg_stat_activity, such as usesysid or datid, and waits up to
// 10 s for each to exit. It spares the scheduler of pg_cron, which may not start again.
func terminateSessions(ctx context.Context, conn *pgx.Conn, column string, oid uint32) error {
	var remaining int
	err := conn.QueryRow(ctx, `SELECT count(*)::int FROM (SELECT pg_terminate_backend(pid, 10000) AS ended FROM pg_stat_activity
		WHERE `+column+` = $1 AND backend_type <> 'pg_cron launcher') s WHERE NOT ended`, oid).Scan(&remaining)
	if err != nil {
		return fmt.Errorf("terminate sessions: %w", err)
	}
	if remaining > 0 {
		return fmt.Errorf("terminate sessions: %d are still running", remaining)
	}
	return nil
}
