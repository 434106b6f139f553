//go:build full

package applications

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// testClients covers drivers and clients that are slow, wait for locks, or predate an HAProxy reload.
func testClients(t *testing.T, c *clustertest.Cluster) {
	c.Scenario(t, "drivers", func(t *testing.T) { testDrivers(t, c) })
	c.Scenario(t, "slow", func(t *testing.T) { testSlowClients(t, c) })
	c.Scenario(t, "older than a reload", func(t *testing.T) { testSessionsAcrossReloads(t, c) })
}

// stallDuration exceeds the timeout for sending data to an unresponsive peer.
const stallDuration = "15 seconds"

// testSlowClients stalls readers on each port and sends rows to a locked table. None of these clients may be disconnected.
func testSlowClients(t *testing.T, c *clustertest.Cluster) {
	ctx := clustertest.Within(t, clustertest.Timeout)
	const rows = 200_000
	exec := func(conn *pgx.Conn, sql string) {
		t.Helper()
		if _, err := conn.Exec(ctx, sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
	observer := c.Session(t, "n1", 5432)
	exec(observer, fmt.Sprintf("CREATE TABLE big AS SELECT i, repeat(md5(i::text), 8) AS pad FROM generate_series(1, %d) i", rows))
	exec(observer, "CREATE TABLE late (pad text)")
	defer exec(observer, "DROP TABLE big, late")
	lock := c.Session(t, "n2", 5432)
	exec(lock, "BEGIN; LOCK TABLE late")

	results := make(chan error, 4)
	report := func(desc string, tag int64, err error) {
		if err == nil && tag != rows {
			err = fmt.Errorf("%d rows of %d", tag, rows)
		}
		if err != nil {
			err = fmt.Errorf("%s: %w", desc, err)
		}
		results <- err
	}
	unblock := make(chan struct{})
	for from, conn := range map[string]*pgx.Conn{"n1:5432": c.Session(t, "n1", 5432),
		"n2:5432": c.Session(t, "n2", 5432), "n1:5433": c.ReplicaSession(t, "n1")} {
		// A replica receives a commit before it becomes visible there.
		if err := testbed.Until(ctx, "the table",
			func() error { _, err := conn.Exec(ctx, "SELECT FROM big LIMIT 1"); return err }); err != nil {
			t.Fatal(err)
		}
		go func() {
			tag, err := conn.PgConn().CopyTo(ctx, &blockingWriter{unblock: unblock}, "COPY big TO STDOUT")
			report("a slow reader through "+from, tag.RowsAffected(), err)
		}()
	}
	sender := c.Session(t, "n2", 5432)
	go func() {
		line := "what has to wait on its way, as nobody takes it before the lock is gone\n"
		tag, err := sender.PgConn().CopyFrom(ctx, strings.NewReader(strings.Repeat(line, rows)), "COPY late FROM STDIN")
		report("rows for a locked table", tag.RowsAffected(), err)
	}()

	awaitReleased := powerOffLockHolder(t, c, observer)
	awaitStalled := func(conn *pgx.Conn, n int) {
		t.Helper()
		err := testbed.Until(ctx, "clients to have waited long enough", func() error {
			var got int
			err := conn.QueryRow(ctx,
				"SELECT count(*) FROM pg_stat_activity WHERE query ILIKE 'copy %' AND state = 'active' AND wait_event IS NOT NULL AND clock_timestamp() - query_start > '"+stallDuration+"'").Scan(&got)
			if err == nil && got < n {
				err = fmt.Errorf("%d of %d", got, n)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
	awaitStalled(observer, 3)
	awaitStalled(c.ReplicaSession(t, "n2"), 1)
	close(unblock)
	exec(lock, "COMMIT")
	awaitReleased()
	for range cap(results) {
		if err := <-results; err != nil {
			t.Error(err)
		}
	}
}

// powerOffLockHolder powers off a client host whose idle, busy and reading sessions hold locks. The returned function waits until
// the locks are released.
func powerOffLockHolder(t *testing.T, c *clustertest.Cluster, observer *pgx.Conn) (awaitReleased func()) {
	t.Helper()
	ctx := clustertest.Within(t, clustertest.Timeout)
	const host = "laptop"
	if err := c.AddHosts(ctx, host); err != nil {
		t.Fatal(err)
	}
	if _, err := observer.Exec(ctx, "CREATE TABLE held_idle (); CREATE TABLE held_busy (); CREATE TABLE held_reading ()"); err != nil {
		t.Fatal(err)
	}
	url := fmt.Sprintf("host=%s user=%s dbname=%s password=%s sslmode=require",
		c.Addr("n2"), testbed.AppUser, testbed.AppDatabase, testbed.AppPassword)
	for _, script := range []string{
		`(echo "BEGIN; LOCK held_idle;"; sleep 3600) | psql -Xq "$0"`,
		`psql -Xq "$0" -c "BEGIN; LOCK held_busy; SELECT pg_sleep(3600)"`,
		`psql -Xq "$0" -c "BEGIN; LOCK held_reading; COPY big TO STDOUT" | sleep 3600`,
	} {
		if err := c.Host(host).Command(t.Context(), "sh", "-c", script, url).Start(); err != nil {
			t.Fatal(err)
		}
	}
	awaitLocks := func(want int) {
		t.Helper()
		err := testbed.Until(ctx, fmt.Sprintf("%d locks to be held", want), func() error {
			var n int
			err := observer.QueryRow(ctx, "SELECT count(*) FROM pg_locks JOIN pg_class ON pg_class.oid = relation WHERE relname LIKE 'held_%'").Scan(&n)
			if err == nil && n != want {
				err = fmt.Errorf("there are %d", n)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
	awaitLocks(3)
	if err := c.PowerOff(host); err != nil {
		t.Fatal(err)
	}
	poweredOffAt := time.Now()
	return func() {
		t.Helper()
		awaitLocks(0)
		t.Logf("the locks of a client whose host is gone are free %s later at the latest", time.Since(poweredOffAt).Round(time.Second))
		if _, err := observer.Exec(ctx, "DROP TABLE held_idle, held_busy, held_reading"); err != nil {
			t.Error(err)
		}
	}
}

// blockingWriter simulates a slow consumer: Write blocks until unblock is closed.
type blockingWriter struct{ unblock <-chan struct{} }

func (w *blockingWriter) Write(p []byte) (int, error) {
	<-w.unblock
	return io.Discard.Write(p)
}

// testSessionsAcrossReloads checks that sessions on HAProxy workers from up to two reloads ago are closed, like new ones, when
// the primary loses power.
func testSessionsAcrossReloads(t *testing.T, c *clustertest.Cluster) {
	before := c.AwaitHealthy(t)
	lost := before.Leader
	via := clustertest.OtherDataNode(lost)
	sessions := map[string]*pgx.Conn{}
	open := func(when string) {
		sessions["busy "+when], sessions["listening "+when] = c.Session(t, via, 5432), c.Session(t, via, 5432)
	}
	open("before two reloads")
	c.MustRun(t, via, "reload")
	open("before one")
	c.MustRun(t, via, "reload")
	open("after them")

	type result struct {
		name  string
		err   error
		after time.Duration
	}
	results := make(chan result, len(sessions))
	ctx := clustertest.Within(t, clustertest.Timeout)
	var poweredOffAt time.Time
	started := make(chan struct{})
	for name, conn := range sessions {
		go func() {
			var err error
			if name[0] == 'b' {
				_, err = conn.Exec(ctx, "SELECT pg_sleep(3600)")
			} else if _, err = conn.Exec(ctx, "LISTEN news"); err == nil {
				_, err = conn.WaitForNotification(ctx)
			}
			<-started
			results <- result{name, err, time.Since(poweredOffAt)}
		}()
	}
	observer := c.Session(t, via, 5432)
	err := testbed.Until(ctx, "the sessions to be at it", func() error {
		var n int
		err := observer.QueryRow(ctx, "SELECT count(*) FROM pg_stat_activity WHERE query = 'LISTEN news' AND state = 'idle' OR query = 'SELECT pg_sleep(3600)'").Scan(&n)
		if err == nil && n < len(sessions) {
			err = fmt.Errorf("%d of %d", n, len(sessions))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	poweredOffAt = time.Now()
	if err := c.PowerOff(lost); err != nil {
		t.Fatal(err)
	}
	close(started)
	for range sessions {
		e := <-results
		t.Logf("%s: ended %s after the loss: %v", e.name, e.after.Round(100*time.Millisecond), e.err)
		if e.err == nil || errors.Is(e.err, context.DeadlineExceeded) {
			t.Errorf("the session %s hangs", e.name)
		}
	}
	if err := c.PowerOn(t.Context(), lost); err != nil {
		t.Fatal(err)
	}
}
