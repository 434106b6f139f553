//go:build full

package restore

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"pgha/internal/pg/postgres/drops"
	"pgha/tests/kit/clock"
	"pgha/tests/kit/must"
	"pgha/tests/kit/safety"
)

const ordersSQL = "SELECT id FROM public.orders ORDER BY 1"

// clockFixture is a fixture with a backup, whose server has a clock of its own.
type clockFixture struct {
	*fixture
	clock *clock.Clock
}

func newClockFixture(t *testing.T) clockFixture {
	t.Helper()
	dir, err := os.MkdirTemp("", "pghaclock")
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(dir)) })
	must.Succeed(t, os.Chmod(dir, 0o755))
	c, err := clock.New(dir)
	must.Succeed(t, err)
	f := clockFixture{newFixtureWith(t, c.Env(), "max_prepared_transactions = 2\n"), c}
	execSQL(t, f.live, "CREATE TABLE orders (id text)")
	f.backUp(t)
	return f
}

// execAt runs statements while the server's clock is off, and returns the true time after them.
func (f clockFixture) execAt(t *testing.T, offset time.Duration, statements ...string) Target {
	t.Helper()
	must.Succeed(t, f.clock.Set(offset))
	for _, sql := range statements {
		execSQL(t, f.live, sql)
	}
	must.Succeed(t, f.clock.Set(0))
	return f.now(t)
}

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

	if warning := f.checkRestore(t, between, ordersSQL, "1 2 3"); !strings.Contains(warning, "clock was wrong") {
		t.Errorf("the warning is %q", warning)
	}

	plan := f.plan(t, beforeDelete)
	_, err := f.freshHost().Restore(t.Context(), Source{plan: plan}, t.Logf)
	offered := offeredBy(t, err, 3) // the second is the step forward
	f.checkRestore(t, offered[0], ordersSQL, "1 2 3 4")
	f.checkRestore(t, offered[2], ordersSQL, "")

	// The search for drops finds the statement although it is dated before the period, at the same position.
	scanner := drops.NewScanner(majorOf(plan.first().Backup), plan.first().Start, "orders")
	wal := plan.openWAL(plan.first(), f.freshHost().dataDir())
	must.Succeed(t, wal.fetch(t.Context(), 1, wal.files[offered[0].Position.LSN/wal.size].Segment))
	data, err := os.ReadFile(wal.path())
	must.Succeed(t, err)
	must.Succeed(t, scanner.Read(strings.NewReader(string(data))))
	if got := scanner.Positions(); len(got) != 1 || got[0] != offered[0].Position.LSN || !scanner.HasWrongTimes(time.Now(), time.Minute) {
		t.Errorf("the drops are at %x, want %s", got, offered[0])
	}
}
