//go:build integration || full

package rescue

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"pgha/internal/base/wal"
	"pgha/internal/gate"
	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/wait"
)

// TestRescueReplaysRemainingWAL restores from a data directory that has nothing but pg_wal.
func TestRescueReplaysRemainingWAL(t *testing.T) {
	s, ctx := restoretest.Start(t), t.Context()
	restoretest.Exec(t, s.Live, "CREATE TABLE orders (id int)")
	s.BackUp(t)
	restoretest.Exec(t, s.Live, "INSERT INTO orders VALUES (1)")
	must.Succeed(t, archivewal.Switch(ctx, s.Live))
	restoretest.Exec(t, s.Live, "INSERT INTO orders VALUES (2)")
	restoretest.Exec(t, s.Live, "ALTER SYSTEM SET archive_command = 'false'")
	restoretest.Exec(t, s.Live, "SELECT pg_reload_conf()")
	wait.Until(t, "the archiver to fail", func() bool {
		restoretest.Exec(t, s.Live, "SELECT pg_logical_emit_message(true, 'test', ''), pg_switch_wal()")
		return restoretest.Query(t, s.Live, "SELECT (failed_count > 0)::text FROM pg_stat_archiver") == "true"
	})
	restoretest.Exec(t, s.Live, "INSERT INTO orders VALUES (3)")
	remains := s.Mkdir(t, "remains")
	must.Succeed(t, exec.CommandContext(ctx, "cp", "-a", filepath.Join(s.Dir, "live", datadirs.WALDir), remains).Run())

	control := filepath.Join(s.Dir, "live/global/pg_control") // pgBackRest would read it
	must.Succeed(t, os.Rename(control, control+".lost"))
	defer func() { must.Succeed(t, os.Rename(control+".lost", control)) }()

	plan := planOf(t, s, target.Target{ArchiveEnd: true})
	reported := describeRepository(plan, nil)
	new(ownWAL).addTo(ctx, &reported, remains)
	if reported.Continued != reported.OwnWAL || reported.Continued.LSN <= reported.LSN {
		t.Fatalf("the report lacks the remaining WAL: %+v", reported)
	}
	w := workspaceOf(s)
	beyond := Rescue{MustReach: gate.Position{Timeline: 1, LSN: reported.Reach().LSN + 1}}
	warn := func(err error) { t.Error(err) }
	if _, err := beyond.ExtendPlan(ctx, plan, w, remains, PrimaryTraces{}, false, warn); err == nil {
		t.Error("the rescue gives up newer data")
	}
	plan, err := Rescue{MustReach: reported.Reach()}.ExtendPlan(ctx, plan, w, remains, PrimaryTraces{}, false, warn)
	must.Succeed(t, err)
	restored, err := w.ReplacementRecovery(remains, plan, engine.Hooks{}).RecoverTo(ctx, plan)
	must.Succeed(t, err)
	defer restored.Kill()
	rows, err := restored.QueryColumn(ctx, "SELECT id::text FROM public.orders")
	if err != nil || len(rows) != 3 {
		safety.LostCommits.Errorf(t, "the restore has the orders %v: %v", rows, err)
	}
	archived := describeRepository(planOf(t, s, target.Target{ArchiveEnd: true}), nil)
	if lastFile := reported.OwnWAL.LSN / plan.SegmentSize * plan.SegmentSize; archived.LSN != lastFile {
		t.Errorf("the archive ends at %X, and the unfinished file begins at %X", archived.LSN, lastFile)
	}
}

// workspaceOf returns a workspace next to the fixture's live data.
func workspaceOf(f *restoretest.Fixture) engine.Workspace {
	return engine.Workspace{
		Dir: filepath.Join(f.Dir, "live.beside"), RunDir: filepath.Join(f.Dir, "run"), BinDir: f.Bin,
		UID: int(f.User.Uid), GID: int(f.User.Gid), Command: f.Command,
	}
}

func planOf(t *testing.T, f *restoretest.Fixture, to target.Target) selection.Plan {
	t.Helper()
	plan, err := selection.Selector{SegmentSize: wal.DefaultSegmentSize}.Plan(t.Context(), f.Repository, to)
	must.Succeed(t, err)
	return plan
}
