package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// Revision identifies the state of a server's data and settings. While it stays equal, so does the result of a query of either.
// Read it before such a query. Unlike the WAL position, it changes when a commit becomes visible, and not with checkpoints.
type Revision struct {
	Recovery bool   // the server is a replica
	Started  string // changes with each start
	Commits  string // changes with the end of each transaction that has written
	Settings string // changes with each reload and each ALTER SYSTEM
}

// A replica's snapshot does not list the running transactions, so it misses a commit between its limits.
const revisionSQL = `
SELECT pg_is_in_recovery(), pg_postmaster_start_time()::text, concat(pg_current_snapshot(), ' ', pg_last_xact_replay_timestamp()),
       concat(pg_conf_load_time(), sha256(pg_read_binary_file('postgresql.auto.conf', 0, 65536, true)))`

// ReadRevision needs a superuser's session. It takes no transaction ID.
func ReadRevision(ctx context.Context, conn *pgx.Conn) (Revision, error) {
	var r Revision
	if err := conn.QueryRow(ctx, revisionSQL).Scan(&r.Recovery, &r.Started, &r.Commits, &r.Settings); err != nil {
		return Revision{}, fmt.Errorf("check PostgreSQL for changes: %w", err)
	}
	return r, nil
}
