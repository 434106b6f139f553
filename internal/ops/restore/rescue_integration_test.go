//go:build integration || full

package restore

import (
	"os/exec"
	"path/filepath"
	"testing"

	"pgha/internal/gate"
	"pgha/tests/must"
	"pgha/tests/safety"
)

// TestRescueReplaysRemainingWAL restores from a data directory that has nothing but pg_wal.
func TestRescueReplaysRemainingWAL(t *testing.T) {
	s, ctx := newFixture(t), t.Context()
	execSQL(t, s.live, "CREATE TABLE orders (id int)")
	s.backUp(t)
	execSQL(t, s.live, "INSERT INTO orders VALUES (1)")
	must.Succeed(t, switchAndArchiveWAL(ctx, s.live))
	execSQL(t, s.live, "INSERT INTO orders VALUES (2)")
	remains := s.mkdir(t, "remains")
	must.Succeed(t, exec.CommandContext(ctx, "cp", "-a", filepath.Join(s.dir, "live", walDir), remains).Run())

	plan := s.plan(t, target{archiveEnd: true})
	reported := describeRepository(plan, nil)
	new(ownWAL).addTo(ctx, &reported, remains)
	if reported.Continued != reported.OwnWAL || reported.Continued.LSN <= reported.LSN {
		t.Fatalf("the report lacks the remaining WAL: %+v", reported)
	}
	w := s.workspace()
	beyond := operation{Rescue: &Rescue{MustReach: gate.Position{Timeline: 1, LSN: reported.Reach().LSN + 1}}}
	if _, err := beyond.extendPlan(ctx, plan, w, remains, PrimaryTraces{}); err == nil {
		t.Error("the rescue gives up newer data")
	}
	plan, err := operation{Rescue: &Rescue{MustReach: reported.Reach()}}.extendPlan(ctx, plan, w, remains, PrimaryTraces{})
	must.Succeed(t, err)
	restored, err := w.replacementRecovery(remains, plan, progressHooks{}).recoverTo(ctx, plan)
	must.Succeed(t, err)
	defer restored.kill()
	rows, err := restored.queryColumn(ctx, "SELECT id::text FROM public.orders")
	if err != nil || len(rows) != 2 {
		safety.LostCommits.Errorf(t, "the restore has the orders %v: %v", rows, err)
	}
}
