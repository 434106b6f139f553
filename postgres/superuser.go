package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// AsSuperuser is how root connects to this host's PostgreSQL: through the unix socket
// in a directory that nobody else can enter.
func AsSuperuser(socketDir string, port uint16) (*pgx.ConnConfig, error) {
	c, err := pgx.ParseConfig("")
	if err != nil {
		return nil, fmt.Errorf("prepare connection: %w", err)
	}
	c.Host, c.Port, c.User, c.Database, c.TLSConfig = socketDir, port, "postgres", "postgres", nil
	c.Fallbacks = nil
	return Unmisled(c), nil
}

// Unmisled has a superuser's session find PostgreSQL's own functions and operators alone:
// whoever may make objects in the schema public could have it run theirs. RESET
// search_path gives it the usual one back. Time limits are for applications: pgha has its own.
// Nor are its queries worth compiling, whatever the planner expects of a catalog.
func Unmisled(c *pgx.ConnConfig) *pgx.ConnConfig {
	c.AfterConnect = func(ctx context.Context, conn *pgconn.PgConn) error {
		sql := "SET search_path = pg_catalog; SET jit = off"
		for _, limit := range []string{"statement_timeout", "lock_timeout", "idle_in_transaction_session_timeout"} {
			if c.RuntimeParams[limit] == "" {
				sql += "; SET " + limit + " = 0"
			}
		}
		if _, err := conn.Exec(ctx, sql).ReadAll(); err != nil {
			return fmt.Errorf("prepare session: %w", err)
		}
		return nil
	}
	return c
}
