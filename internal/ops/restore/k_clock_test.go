//go:build full

package restore

import (
	"os"
	"testing"
	"time"

	"pgha/tests/kit/clock"
	"pgha/tests/kit/must"
)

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
