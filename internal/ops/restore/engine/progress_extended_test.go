//go:build full && extended

package engine

import (
	"path/filepath"
	"testing"

	"pgha/internal/base/pace"
	"pgha/internal/base/pgdata"
	"pgha/internal/ops/restore/target"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
	"pgha/tests/kit/wait"
)

func TestPacedReplayEndsAtPlannedWAL(t *testing.T) {
	f := restoretest.Start(t)
	f.BackUp(t)
	restoretest.Exec(t, f.Live, "CREATE TABLE t AS SELECT 'planned' AS v")
	must.Succeed(t, f.Repository.Check(t.Context()))
	plan := planOf(t, f, target.Latest())
	restoretest.Exec(t, f.Live, "UPDATE t SET v = 'later'")
	must.Succeed(t, f.Repository.Check(t.Context()))
	ctx := pace.With(t.Context(), pace.Options{Share: pace.Manual, HasClients: func() bool { return false }})
	must.Succeed(t, f.Repository.Verify(ctx, 1))
	s, err := workspaceOf(f).RestoreScratch(ctx, plan, false, Hooks{})
	must.Succeed(t, err)
	defer s.Kill()
	if got, err := s.QueryColumn(ctx, "SELECT v FROM public.t"); err != nil || got[0] != "planned" {
		t.Errorf("the copy has %v, %v", got, err)
	}
}

func TestSessionsProbeTellsWorkFromWaiting(t *testing.T) {
	f := restoretest.Start(t)
	server, err := pgdata.ReadPIDFile(filepath.Join(f.Dir, "live"))
	must.Succeed(t, err)
	probe := sessionsProbe(server.PID)
	probe(t.Context())
	restoretest.Exec(t, f.Live, "CREATE TABLE work AS SELECT generate_series(1, 200000)")
	if !probe(t.Context()) {
		t.Error("work is no progress")
	}
	wait.Until(t, "a waiting session to make no progress", func() bool { return !probe(t.Context()) })
}
