//go:build full

package engine

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/postgres/drops"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
	"pgha/tests/kit/safety"
)

const ordersSQL = "SELECT id FROM public.orders ORDER BY 1"

// offeredBy returns the positions of a refusal that names the clock.
func offeredBy(t *testing.T, refusal error, count int) (all []target.Target) {
	t.Helper()
	if refusal == nil || !strings.Contains(refusal.Error(), "clock") {
		safety.WrongRestoredData.Fatalf(t, "an ambiguous time is answered with %v", refusal)
	}
	for _, m := range regexp.MustCompile(`--to (\S+)`).FindAllStringSubmatch(refusal.Error(), -1) {
		to, err := target.Parse(m[1], time.Now(), time.UTC)
		must.Succeed(t, err)
		all = append(all, to)
	}
	if len(all) != count {
		t.Fatalf("want %d positions: %v", count, refusal)
	}
	return all
}

func TestRestoreAfterClockSteps(t *testing.T) {
	f := restoretest.StartWithClock(t)
	f.ExecAt(t, 0, "INSERT INTO orders VALUES (1)")
	f.ExecAt(t, time.Hour, "BEGIN; INSERT INTO orders VALUES (9); ROLLBACK",
		"BEGIN; INSERT INTO orders VALUES (2); PREPARE TRANSACTION 'p'", "COMMIT PREPARED 'p'")
	between := f.ExecAt(t, 0, "INSERT INTO orders VALUES (3)")
	beforeDelete := f.ExecAt(t, 0, "INSERT INTO orders VALUES (4)")
	f.ExecAt(t, -2*time.Hour, "TRUNCATE orders")
	must.Succeed(t, archivewal.Switch(t.Context(), f.Live))

	if warning := checkRestore(t, f.Fixture, between, ordersSQL, "1 2 3"); !strings.Contains(warning, "clock was wrong") {
		t.Errorf("the warning is %q", warning)
	}

	plan := planOf(t, f.Fixture, beforeDelete)
	_, err := workspaceOf(f.Fixture).RestoreScratch(t.Context(), plan, true, Hooks{})
	offered := offeredBy(t, err, 3) // the second is the step forward
	checkRestore(t, f.Fixture, offered[0], ordersSQL, "1 2 3 4")
	checkRestore(t, f.Fixture, offered[2], ordersSQL, "")

	// The search for drops finds the statement although it is dated before the period, at the same position.
	scanner := drops.NewScanner(selection.MajorOf(plan.First().Backup), plan.First().Start, "orders")
	file := plan.First().Files(plan.SegmentSize)[offered[0].Position.LSN/plan.SegmentSize]
	fetched := filepath.Join(f.Mkdir(t, "fetched"), "wal")
	must.Succeed(t, f.Repository.Get(t.Context(), 1, file.String(), fetched))
	data, err := os.ReadFile(fetched)
	must.Succeed(t, err)
	must.Succeed(t, scanner.Read(strings.NewReader(string(data))))
	if got := scanner.Positions(); len(got) != 1 || got[0] != offered[0].Position.LSN || !scanner.HasWrongTimes(time.Now(), time.Minute) {
		t.Errorf("the drops are at %x, want %s", got, offered[0])
	}
}
