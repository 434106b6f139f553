//go:build integration || full

package restore

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"pgha/internal/gate"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/wait"
)

// TestRescueReplaysRemainingWAL restores from a data directory that has nothing but pg_wal.
func TestRescueReplaysRemainingWAL(t *testing.T) {
	s, ctx := newFixture(t), t.Context()
	execSQL(t, s.live, "CREATE TABLE orders (id int)")
	s.backUp(t)
	execSQL(t, s.live, "INSERT INTO orders VALUES (1)")
	must.Succeed(t, switchAndArchiveWAL(ctx, s.live))
	execSQL(t, s.live, "INSERT INTO orders VALUES (2)")
	execSQL(t, s.live, "ALTER SYSTEM SET archive_command = 'false'")
	execSQL(t, s.live, "SELECT pg_reload_conf()")
	wait.Until(t, "the archiver to fail", func() bool {
		execSQL(t, s.live, "SELECT pg_logical_emit_message(true, 'test', ''), pg_switch_wal()")
		return queryString(t, s.live, "SELECT (failed_count > 0)::text FROM pg_stat_archiver") == "true"
	})
	execSQL(t, s.live, "INSERT INTO orders VALUES (3)")
	remains := s.mkdir(t, "remains")
	must.Succeed(t, exec.CommandContext(ctx, "cp", "-a", filepath.Join(s.dir, "live", walDir), remains).Run())

	control := filepath.Join(s.dir, "live/global/pg_control") // pgBackRest would read it
	must.Succeed(t, os.Rename(control, control+".lost"))
	defer func() { must.Succeed(t, os.Rename(control+".lost", control)) }()

	plan := planOfR(t, s, Target{ArchiveEnd: true})
	reported := describeRepository(plan, nil)
	new(ownWAL).addTo(ctx, &reported, remains)
	if reported.Continued != reported.OwnWAL || reported.Continued.LSN <= reported.LSN {
		t.Fatalf("the report lacks the remaining WAL: %+v", reported)
	}
	w := workspaceOfR(s)
	beyond := Rescue{MustReach: gate.Position{Timeline: 1, LSN: reported.Reach().LSN + 1}}
	if _, err := beyond.extendPlan(ctx, plan, w, remains, PrimaryTraces{}, false); err == nil {
		t.Error("the rescue gives up newer data")
	}
	plan, err := Rescue{MustReach: reported.Reach()}.extendPlan(ctx, plan, w, remains, PrimaryTraces{}, false)
	must.Succeed(t, err)
	restored, err := w.replacementRecovery(remains, plan, progressHooks{}).recoverTo(ctx, plan)
	must.Succeed(t, err)
	defer restored.kill()
	rows, err := restored.queryColumn(ctx, "SELECT id::text FROM public.orders")
	if err != nil || len(rows) != 3 {
		safety.LostCommits.Errorf(t, "the restore has the orders %v: %v", rows, err)
	}
	archived := describeRepository(planOfR(t, s, Target{ArchiveEnd: true}), nil)
	if lastFile := reported.OwnWAL.LSN / plan.segmentSize * plan.segmentSize; archived.LSN != lastFile {
		t.Errorf("the archive ends at %X, and the unfinished file begins at %X", archived.LSN, lastFile)
	}
}

// workspaceOf returns a workspace next to the fixture's live data.
func workspaceOfR(f *fixture) Workspace {
	return Workspace{
		Dir: filepath.Join(f.dir, "live.beside"), RunDir: filepath.Join(f.dir, "run"), BinDir: f.bin,
		UID: int(f.user.Uid), GID: int(f.user.Gid), Command: f.command,
	}
}

func planOfR(t *testing.T, f *fixture, to Target) recoveryPlan {
	t.Helper()
	plan, err := selector{segmentSize: pgbackrest.DefaultSegmentSize}.plan(t.Context(), f.repository, to)
	must.Succeed(t, err)
	return plan
}
