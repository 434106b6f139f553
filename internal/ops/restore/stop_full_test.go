//go:build full

package restore

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"pgha/internal/pg/postgres/drops"
	"pgha/tests/kit/must"
	"pgha/tests/kit/safety"
)

const ordersSQL = "SELECT id FROM public.orders ORDER BY 1"

// offeredBy returns the positions of a refusal that names the clock.
func offeredBy(t *testing.T, refusal error, count int) (all []Target) {
	t.Helper()
	if refusal == nil || !strings.Contains(refusal.Error(), "clock") {
		safety.WrongRestoredData.Fatalf(t, "an ambiguous time is answered with %v", refusal)
	}
	for _, m := range regexp.MustCompile(`--to (\S+)`).FindAllStringSubmatch(refusal.Error(), -1) {
		to, err := parseTarget(m[1], time.Now(), time.UTC)
		must.Succeed(t, err)
		all = append(all, to)
	}
	if len(all) != count {
		t.Fatalf("want %d positions: %v", count, refusal)
	}
	return all
}

func TestRestoreAfterClockSteps(t *testing.T) {
	f := newClockFixture(t)
	f.execAt(t, 0, "INSERT INTO orders VALUES (1)")
	f.execAt(t, time.Hour, "BEGIN; INSERT INTO orders VALUES (9); ROLLBACK",
		"BEGIN; INSERT INTO orders VALUES (2); PREPARE TRANSACTION 'p'", "COMMIT PREPARED 'p'")
	between := f.execAt(t, 0, "INSERT INTO orders VALUES (3)")
	beforeDelete := f.execAt(t, 0, "INSERT INTO orders VALUES (4)")
	f.execAt(t, -2*time.Hour, "TRUNCATE orders")
	must.Succeed(t, switchAndArchiveWAL(t.Context(), f.live))

	if warning := checkRestore(t, f.fixture, between, ordersSQL, "1 2 3"); !strings.Contains(warning, "clock was wrong") {
		t.Errorf("the warning is %q", warning)
	}

	plan := planOfE(t, f.fixture, beforeDelete)
	_, err := workspaceOfE(f.fixture).restoreScratch(t.Context(), plan, true, progressHooks{})
	offered := offeredBy(t, err, 3) // the second is the step forward
	checkRestore(t, f.fixture, offered[0], ordersSQL, "1 2 3 4")
	checkRestore(t, f.fixture, offered[2], ordersSQL, "")

	// The search for drops finds the statement although it is dated before the period, at the same position.
	scanner := drops.NewScanner(majorOf(plan.first().Backup), plan.first().Start, "orders")
	file := plan.first().files(plan.segmentSize)[offered[0].Position.LSN/plan.segmentSize]
	fetched := filepath.Join(f.mkdir(t, "fetched"), "wal")
	must.Succeed(t, f.repository.Get(t.Context(), 1, file.String(), fetched))
	data, err := os.ReadFile(fetched)
	must.Succeed(t, err)
	must.Succeed(t, scanner.Read(strings.NewReader(string(data))))
	if got := scanner.Positions(); len(got) != 1 || got[0] != offered[0].Position.LSN || !scanner.HasWrongTimes(time.Now(), time.Minute) {
		t.Errorf("the drops are at %x, want %s", got, offered[0])
	}
}
