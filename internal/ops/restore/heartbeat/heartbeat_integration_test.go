//go:build integration || full

package heartbeat

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/pg/postgres"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
)

// The first heartbeat is written while another session creates its table.
func TestFirstHeartbeatWaitsForItsTable(t *testing.T) {
	s := restoretest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	c, err := postgres.SuperuserConfig(filepath.Join(s.Dir, "socket"), restoretest.Port)
	must.Succeed(t, err)
	c.RuntimeParams["synchronous_commit"] = "local" // there is no standby
	other, err := pgx.ConnectConfig(ctx, c)
	must.Succeed(t, err)
	restoretest.Exec(t, other, "BEGIN")
	restoretest.Exec(t, other, heartbeatTableSQL)
	written := make(chan error, 1)
	go func() { written <- Write(ctx, s.Live) }()
	for restoretest.Query(t, other, "SELECT (count(*) > 0)::text FROM pg_locks WHERE NOT granted") == "false" && ctx.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	restoretest.Exec(t, other, "COMMIT")
	must.Succeed(t, <-written)
	must.Succeed(t, other.Close(ctx))
}
