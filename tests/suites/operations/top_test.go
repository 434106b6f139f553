//go:build full

package operations

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/ui/doctor"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
	"pgha/tests/kit/wait"
)

func TestTop(t *testing.T) {
	c := clustertest.Shared(t, bin)
	c.Scenario(t, "blocker", func(t *testing.T) { checkBlockerOnTerminal(t, c) })
	c.Scenario(t, "refusals", func(t *testing.T) { checkTopRefusals(t, c) })
	c.Scenario(t, "privacy", func(t *testing.T) { checkQueryStaysPrivate(t, c) })
	c.Scenario(t, "usage", func(t *testing.T) { checkUsageInStatus(t, c) })
	c.Scenario(t, "queries", func(t *testing.T) { checkSlowQueries(t, c) })
	c.Scenario(t, "history", func(t *testing.T) { checkHistoryAfterFailover(t, c) })
	c.Scenario(t, "no free slot", func(t *testing.T) { checkTopWithoutSlots(t, c) })
}

// privateText is part of the blocker's query.
const privateText = "private_column"

// lockWait is a session on the primary that waits for an idle one.
type lockWait struct {
	primary, replica string
	blockerPID       string
	awaitWaiter      func() error
}

func startLockWait(t *testing.T, c *clustertest.Cluster) lockWait {
	t.Helper()
	primary := c.AwaitHealthy(t).Leader
	blocker, waiter := c.Session(t, primary, 5432).PgConn(), c.Session(t, primary, 5432).PgConn()
	clustertest.Must(t, blocker.Exec(t.Context(), "BEGIN; SELECT pg_advisory_xact_lock(7) AS "+privateText).Close())
	result := waiter.Exec(clustertest.Within(t, 4*clustertest.Timeout), "SELECT pg_advisory_xact_lock(7)")
	return lockWait{primary, clustertest.OtherDataNode(primary), fmt.Sprint(blocker.PID()), result.Close}
}

// terminateBlocker ends the wait with pgha top.
func (l lockWait) terminateBlocker(t *testing.T, c *clustertest.Cluster) {
	t.Helper()
	c.MustRun(t, l.replica, "top", "--terminate", l.blockerPID, "--yes")
	if err := l.awaitWaiter(); err != nil {
		t.Errorf("the waiter failed: %v", err)
	}
}

func checkBlockerOnTerminal(t *testing.T, c *clustertest.Cluster) {
	primary := c.AwaitHealthy(t).Leader
	term := c.Terminal(t, clustertest.OtherDataNode(primary), "top")
	term.AwaitText(t, primary+" (primary)", "0 waiting")
	lock := startLockWait(t, c)
	term.AwaitText(t, "blocks 1", "waits for "+lock.blockerPID)
	term.Type(t, "q")
	term.AwaitExit(t)
	lock.terminateBlocker(t, c)
}

func checkTopRefusals(t *testing.T, c *clustertest.Cluster) {
	lock := startLockWait(t, c)
	c.MustFail(t, "witness", []string{"top"}, "witness")
	c.MustFail(t, lock.replica, []string{"top", "--node", "witness"}, "no PostgreSQL")
	c.MustFail(t, lock.replica, []string{"top", "--terminate", "-1"}, "not a PID")
	c.MustFail(t, lock.replica, []string{"top", "--terminate", lock.blockerPID}, "--yes")
	c.MustFail(t, lock.replica, []string{"top", "--cancel", lock.blockerPID, "--yes"}, "runs no query")
	c.MustFail(t, "witness", []string{"top", "--since", "1h"}, "witness")
	c.MustFail(t, lock.replica, []string{"top", "--at", "noon"}, "not a time")
	c.MustFail(t, lock.replica, []string{"top", "--at", "2999-01-01"}, "in the future")
	c.MustFail(t, lock.replica, []string{"top", "--at", "1h", "--since", "2h"}, "either")
	c.MustFail(t, lock.replica, []string{"top", "--since", "1h", "--until", "2h"}, "must be later")
	c.MustFail(t, lock.replica, []string{"top", "--at", "1h", "--terminate", lock.blockerPID, "--yes"}, "only to the present")
	sender := c.Query(t, lock.primary, "SELECT min(pid) FROM pg_stat_replication")
	c.MustFail(t, lock.replica, []string{"top", "--terminate", sender, "--yes"}, "belongs to pgha")
	c.MustRun(t, lock.replica, "top", "--terminate", lock.blockerPID, "--dry-run")
	lock.terminateBlocker(t, c)
}

// checkQueryStaysPrivate checks that only pgha top shows a client's query.
func checkQueryStaysPrivate(t *testing.T, c *clustertest.Cluster) {
	lock := startLockWait(t, c)
	if out := c.MustRun(t, lock.replica, "top", "--json"); !strings.Contains(out, privateText) || strings.Contains(out, "Patroni") {
		t.Errorf("pgha top --json must show the client's session, and not Patroni's: %s", out)
	}
	lock.awaitSample(t, c)
	finding := c.AwaitFinding(t, "witness", "lock-waits", doctor.Note, "session "+lock.blockerPID) // an advisory lock is no finding
	outputs := c.SupportBundle(t, lock.primary)
	outputs["doctor"] = fmt.Sprint(finding)
	lock.terminateBlocker(t, c)
	wait.Until(t, "the event", func() bool {
		outputs["events"] = c.MustRun(t, "witness", "events")
		return strings.Contains(outputs["events"], "terminated session "+lock.blockerPID)
	})
	for name, text := range outputs {
		if strings.Contains(text, privateText) || strings.HasSuffix(name, "Z.gz") { // a file of samples is compressed
			t.Errorf("%s contains the query", name)
		}
	}
}

func checkUsageInStatus(t *testing.T, c *clustertest.Cluster) {
	c.AwaitStatus(t, "witness", "size, connections and disks", func(s api.Status) bool {
		text := s.UsageText()
		return strings.HasPrefix(text, "databases ") && strings.Contains(text, " connections") && strings.Count(text, "%) on n") == 2
	})
}

func checkSlowQueries(t *testing.T, c *clustertest.Cluster) {
	primary := c.AwaitHealthy(t).Leader
	replica := clustertest.OtherDataNode(primary)
	c.Query(t, primary, "SELECT pg_sleep(1); CREATE ROLE visitor PASSWORD 'secret'; DROP ROLE visitor")
	out := c.MustRun(t, replica, "top", "--queries")
	t.Log(out)
	if !strings.Contains(out, "pg_sleep($1)") || strings.Contains(out, "visitor") || strings.Contains(out, "pg_catalog.pg_last_wal") {
		t.Error("want the operator's query, and neither utility statements nor polling")
	}
	onReplica := []string{"top", "--queries", "--node", replica}
	c.MustFail(t, primary, onReplica, "CREATE EXTENSION")
	c.MustRun(t, primary, "psql", "-c", "CREATE EXTENSION pg_stat_statements")
	wait.Until(t, "the replica's statistics", func() bool { return c.ExitCode(t, primary, onReplica...) == 0 })
	c.MustRun(t, primary, "psql", "-c", "DROP EXTENSION pg_stat_statements")
	c.MustRun(t, primary, "config", "set", "--dry-run", "postgresql.pg_stat_statements.track_utility=off")
}

// checkTopWithoutSlots lets the application connect as a superuser, so that it takes the reserved slots too.
func checkTopWithoutSlots(t *testing.T, c *clustertest.Cluster) {
	primary := c.AwaitHealthy(t).Leader
	c.AwaitStatus(t, primary, "the first sample", func(s api.Status) bool { return strings.Contains(s.UsageText(), "connections") })
	c.Query(t, primary, "ALTER ROLE "+testbed.AppUser+" SUPERUSER")
	keeper, victim := c.Session(t, primary, 5432), c.Session(t, primary, 5432)
	for {
		conn, err := pgx.ConnectConfig(clustertest.Within(t, clustertest.Timeout), keeper.Config())
		if err != nil && strings.Contains(err.Error(), "53300") {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close(context.Background()) })
	}
	c.MustRun(t, clustertest.OtherDataNode(primary), "top", "--yes", "--terminate", fmt.Sprint(victim.PgConn().PID()))
	wait.Until(t, "the end of the session", func() bool { return victim.Ping(t.Context()) != nil })
	if _, err := keeper.Exec(t.Context(), "ALTER ROLE "+testbed.AppUser+" NOSUPERUSER"); err != nil {
		t.Fatal(err)
	}
}
