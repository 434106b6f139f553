//go:build full && extended

package restore

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pace"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/stall"
	"pgha/internal/pg/postgres/tablerestore"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestPacedReplayEndsAtPlannedWAL(t *testing.T) {
	f := newFixture(t)
	f.backUp(t)
	execSQL(t, f.live, "CREATE TABLE t AS SELECT 'planned' AS v")
	must.Succeed(t, f.engine.Check(t.Context()))
	plan := f.plan(t, Latest())
	execSQL(t, f.live, "UPDATE t SET v = 'later'")
	must.Succeed(t, f.engine.Check(t.Context()))
	ctx := pace.With(t.Context(), pace.Options{Share: pace.Manual, HasClients: func() bool { return false }})
	must.Succeed(t, f.engine.Verify(ctx, 1))
	s, err := f.workspace().restoreScratch(ctx, plan, false, progressHooks{})
	must.Succeed(t, err)
	defer s.kill()
	if got, err := s.queryColumn(ctx, "SELECT v FROM public.t"); err != nil || got[0] != "planned" {
		t.Errorf("the copy has %v, %v", got, err)
	}
}

func TestProbesTellWorkFromWaiting(t *testing.T) {
	f := newFixture(t)
	server, err := pgdata.ReadPIDFile(filepath.Join(f.dir, "live"))
	must.Succeed(t, err)
	connect := func(ctx context.Context, _ string) (*pgx.Conn, error) { return pgx.ConnectConfig(ctx, f.live.Config()) }
	execSQL(t, f.live, "SET application_name = '"+tablerestore.ApplicationName+"'")
	for name, probe := range map[string]stall.Probe{"load": loadProbe(connect, 0), "sessions": sessionsProbe(server.PID)} {
		probe(t.Context())
		execSQL(t, f.live, "CREATE TABLE "+name+" AS SELECT generate_series(1, 200000)")
		if !probe(t.Context()) {
			t.Errorf("%s: work is no progress", name)
		}
		wait.Until(t, name+": a waiting session to make no progress", func() bool { return !probe(t.Context()) })
	}
}
