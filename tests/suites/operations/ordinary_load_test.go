//go:build full && extended

package operations

import (
	"context"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/must"
)

const ordinaryLoadTime = 10 * time.Minute

// ordinaryWork is one round of what a team does beside its application. The report keeps the migration waiting for some seconds, and
// the second one keeps the new index invalid for longer than an inspection's interval.
const ordinaryWork = `
	report() { psql -c "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM pgbench_accounts; SELECT pg_sleep($1); COMMIT"; }
	await_report() {
		until psql -Atc "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'" | grep -q 1 || ! kill -0 $!; do sleep 0.5; done
	}
	report 5 & await_report
	psql -c "ALTER TABLE pgbench_accounts ADD note text DEFAULT ''"
	wait $!
	psql -c "CREATE TABLE notes (id serial PRIMARY KEY, account int REFERENCES pgbench_accounts);
		INSERT INTO notes (account) SELECT generate_series(1, 1000)"
	report 45 & await_report
	psql -c "CREATE UNIQUE INDEX CONCURRENTLY by_note ON pgbench_accounts (note, aid)"
	wait $!
	psql -c "REINDEX INDEX CONCURRENTLY by_note"
	pg_dump > /dev/null
	psql -c "DROP INDEX CONCURRENTLY by_note"
	psql -c "DROP TABLE notes; ALTER TABLE pgbench_accounts DROP note"`

// TestOrdinaryLoadRaisesNoFinding has its own cluster, because a finding such as a crash outlasts the test that caused it.
func TestOrdinaryLoadRaisesNoFinding(t *testing.T) {
	c := clustertest.New(t, bin, clustertest.TolerantProfile)
	primary := c.AwaitHealthy(t).Leader
	work, ctx := errgroup.WithContext(clustertest.Within(t, ordinaryLoadTime+2*clustertest.Timeout))
	shell := func(script string) error {
		const login = "export PGHOST=/run/pgha/postgres PGPORT=5442 PGUSER=postgres PGDATABASE=app\n"
		_, err := c.Host(primary).Run(ctx, "bash", "-ec", login+script)
		return err
	}
	must.Succeed(t, shell("pgbench --initialize --quiet"))
	end := time.Now().Add(ordinaryLoadTime)
	work.Go(func() error {
		return shell(fmt.Sprintf("pgbench --client=4 --rate=20 --time=%.0f", ordinaryLoadTime.Seconds()))
	})
	work.Go(func() (err error) {
		for err == nil && time.Now().Before(end) {
			err = shell(ordinaryWork)
		}
		return err
	})
	watchForFindings(ctx, t, c, primary, end)
	must.Succeed(t, work.Wait())
	c.AwaitHealthy(t)
}

// watchForFindings reads the status more often than any check runs, and reports each finding once.
func watchForFindings(ctx context.Context, t *testing.T, c *clustertest.Cluster, host string, end time.Time) {
	t.Helper()
	seen := map[string]bool{}
	for tick := time.Tick(2 * time.Second); ctx.Err() == nil && time.Now().Before(end); <-tick {
		s := c.AwaitStatus(t, host, "an answer", func(api.Status) bool { return true })
		for _, condition := range s.Conditions {
			if condition.IsFinding() && !seen[condition.Key()] {
				t.Errorf("ordinary work raised %s: %s", condition.Code, condition)
				seen[condition.Key()] = true
			}
		}
	}
}
