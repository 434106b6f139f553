//go:build full && extended

package restore

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/internal/pg/postgres/tablerestore"
	"pgha/tests/kit/wait"
)

func TestLoadProbeTellsWorkFromWaiting(t *testing.T) {
	f := newFixture(t)
	connect := func(ctx context.Context, _ string) (*pgx.Conn, error) { return pgx.ConnectConfig(ctx, f.live.Config()) }
	execSQL(t, f.live, "SET application_name = '"+tablerestore.ApplicationName+"'")
	probe := loadProbe(connect, 0)
	probe(t.Context())
	execSQL(t, f.live, "CREATE TABLE work AS SELECT generate_series(1, 200000)")
	if !probe(t.Context()) {
		t.Error("work is no progress")
	}
	wait.Until(t, "a waiting session to make no progress", func() bool { return !probe(t.Context()) })
}
