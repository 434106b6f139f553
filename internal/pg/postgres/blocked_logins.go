package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// ErrLoginsBlocked is the refusal of [CheckLoginQueue].
var ErrLoginsBlocked = errors.New("logins wait for a lock")

// loginBlockerSQL finds waits for a database or its catalogs. Before PostgreSQL 18, pg_stat_activity omits a session that is starting.
const loginBlockerSQL = `
SELECT (SELECT (pg_blocking_pids(pid))[1] FROM pg_locks
          JOIN pg_database d ON d.oid = database OR locktype = 'object' AND classid = d.tableoid AND objid = d.oid
         WHERE datname = $1 AND NOT granted
           AND pid NOT IN (SELECT pid FROM pg_stat_activity WHERE state IS DISTINCT FROM 'starting') LIMIT 1)`

// CheckLoginQueue returns [ErrLoginsBlocked] with the blocker if a login to the database waits for a lock, as it does while the database
// is copied or moved. Such a login ignores lock_timeout, and keeps its connection slot after its client has left. Periodic checks must
// therefore ask before they try again. conn is a superuser's session.
func CheckLoginQueue(ctx context.Context, conn *pgx.Conn, database string) error {
	var blocker *int
	if err := conn.QueryRow(ctx, loginBlockerSQL, database).Scan(&blocker); err != nil {
		return fmt.Errorf("look for waiting logins: %w", err)
	}
	switch {
	case blocker == nil:
		return nil
	case *blocker == 0:
		return fmt.Errorf("%w of a prepared transaction", ErrLoginsBlocked)
	}
	return fmt.Errorf("%w of session %d", ErrLoginsBlocked, *blocker)
}
