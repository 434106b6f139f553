//go:build full

package restoretest

import (
	"os"
	"testing"
	"time"

	"pgha/internal/ops/restore/target"
	"pgha/tests/kit/clock"
	"pgha/tests/kit/must"
)

// clockFixture is a fixture with a backup, whose server has a clock of its own.
type clockFixture struct {
	*Fixture
	clock *clock.Clock
}

// StartWithClock starts a [ClockFixture] with the empty table orders.
func StartWithClock(t *testing.T) clockFixture {
	t.Helper()
	dir, err := os.MkdirTemp("", "pghaclock")
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(dir)) })
	must.Succeed(t, os.Chmod(dir, 0o755))
	c, err := clock.New(dir)
	must.Succeed(t, err)
	f := clockFixture{StartWith(t, c.Env(), "max_prepared_transactions = 2\n"), c}
	Exec(t, f.Live, "CREATE TABLE orders (id text)")
	f.BackUp(t)
	return f
}

// ExecAt runs statements while the server's clock is off, and returns the true time after them.
func (f clockFixture) ExecAt(t *testing.T, offset time.Duration, statements ...string) target.Target {
	t.Helper()
	must.Succeed(t, f.clock.Set(offset))
	for _, sql := range statements {
		Exec(t, f.Live, sql)
	}
	must.Succeed(t, f.clock.Set(0))
	return f.Now(t)
}
