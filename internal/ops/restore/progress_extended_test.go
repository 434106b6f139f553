//go:build full && extended

package restore

import (
	"path/filepath"
	"testing"

	"pgha/internal/base/pace"
	"pgha/internal/base/pgdata"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestPacedReplayEndsAtPlannedWAL(t *testing.T) {
	f := newFixture(t)
	f.backUp(t)
	execSQL(t, f.live, "CREATE TABLE t AS SELECT 'planned' AS v")
	must.Succeed(t, f.repository.Check(t.Context()))
	plan := planOfE(t, f, Latest())
	execSQL(t, f.live, "UPDATE t SET v = 'later'")
	must.Succeed(t, f.repository.Check(t.Context()))
	ctx := pace.With(t.Context(), pace.Options{Share: pace.Manual, HasClients: func() bool { return false }})
	must.Succeed(t, f.repository.Verify(ctx, 1))
	s, err := workspaceOfE(f).restoreScratch(ctx, plan, false, progressHooks{})
	must.Succeed(t, err)
	defer s.kill()
	if got, err := s.queryColumn(ctx, "SELECT v FROM public.t"); err != nil || got[0] != "planned" {
		t.Errorf("the copy has %v, %v", got, err)
	}
}

func TestSessionsProbeTellsWorkFromWaiting(t *testing.T) {
	f := newFixture(t)
	server, err := pgdata.ReadPIDFile(filepath.Join(f.dir, "live"))
	must.Succeed(t, err)
	probe := sessionsProbe(server.PID)
	probe(t.Context())
	execSQL(t, f.live, "CREATE TABLE work AS SELECT generate_series(1, 200000)")
	if !probe(t.Context()) {
		t.Error("work is no progress")
	}
	wait.Until(t, "a waiting session to make no progress", func() bool { return !probe(t.Context()) })
}
