//go:build full && extended

package partial

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/internal/pg/postgres/tablerestore"
	"pgha/tests/kit/restoretest"
	"pgha/tests/kit/wait"
)

func TestLoadProbeTellsWorkFromWaiting(t *testing.T) {
	f := restoretest.Start(t)
	connect := func(ctx context.Context, _ string) (*pgx.Conn, error) { return pgx.ConnectConfig(ctx, f.Live.Config()) }
	restoretest.Exec(t, f.Live, "SET application_name = '"+tablerestore.ApplicationName+"'")
	probe := loadProbe(connect, 0)
	probe(t.Context())
	restoretest.Exec(t, f.Live, "CREATE TABLE work AS SELECT generate_series(1, 200000)")
	if !probe(t.Context()) {
		t.Error("work is no progress")
	}
	wait.Until(t, "a waiting session to make no progress", func() bool { return !probe(t.Context()) })
}
