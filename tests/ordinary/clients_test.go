//go:build full

package ordinary

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
)

// clients are slow, wait for locks, and have been there since before HAProxy's last
// reload.
func clients(t *testing.T, c *clustertest.Cluster) {
	c.Scenario(t, "drivers", func(t *testing.T) { drivers(t, c) })
	c.Scenario(t, "slow", func(t *testing.T) { slowClients(t, c) })
	c.Scenario(t, "older than a reload", func(t *testing.T) { oldSessions(t, c) })
}

// pause is longer than data may wait for a peer that answers nothing.
const pause = "15 seconds"

// slowClients take a result late, through each port, and send rows to a table that is
// locked. All of them live.
func slowClients(t *testing.T, c *clustertest.Cluster) {
	ctx := clustertest.Within(t, clustertest.Timeout)
	const rows = 200_000
	exec := func(conn *pgx.Conn, sql string) {
		t.Helper()
		if _, err := conn.Exec(ctx, sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
	watch := c.Session(t, "n1", 5432)
	exec(watch, fmt.Sprintf("CREATE TABLE big AS SELECT i, repeat(md5(i::text), 8) AS pad FROM generate_series(1, %d) i", rows))
	exec(watch, "CREATE TABLE late (pad text)")
	defer exec(watch, "DROP TABLE big, late")
	lock := c.Session(t, "n2", 5432)
	exec(lock, "BEGIN; LOCK TABLE late")

	results := make(chan error, 4)
	count := func(what string, tag int64, err error) {
		if err == nil && tag != rows {
			err = fmt.Errorf("%d rows of %d", tag, rows)
		}
		if err != nil {
			err = fmt.Errorf("%s: %w", what, err)
		}
		results <- err
	}
	read := make(chan struct{})
	for from, conn := range map[string]*pgx.Conn{"n1:5432": c.Session(t, "n1", 5432), "n2:5432": c.Session(t, "n2", 5432), "n1:5433": c.ReplicaSession(t, "n1")} {
		// A replica has a commit before it shows it.
		if err := testbed.Until(ctx, "the table", func() error { _, err := conn.Exec(ctx, "SELECT FROM big LIMIT 1"); return err }); err != nil {
			t.Fatal(err)
		}
		go func() {
			tag, err := conn.PgConn().CopyTo(ctx, &lateReader{from: read}, "COPY big TO STDOUT")
			count("a slow reader through "+from, tag.RowsAffected(), err)
		}()
	}
	sender := c.Session(t, "n2", 5432)
	go func() {
		line := "what has to wait on its way, as nobody takes it before the lock is gone\n"
		tag, err := sender.PgConn().CopyFrom(ctx, strings.NewReader(strings.Repeat(line, rows)), "COPY late FROM STDIN")
		count("rows for a locked table", tag.RowsAffected(), err)
	}()

	released := loseClient(t, c, watch)
	waiting := func(conn *pgx.Conn, n int) {
		t.Helper()
		err := testbed.Until(ctx, "clients to have waited long enough", func() error {
			var have int
			err := conn.QueryRow(ctx, "SELECT count(*) FROM pg_stat_activity WHERE query ILIKE 'copy %' AND state = 'active' AND wait_event IS NOT NULL AND clock_timestamp() - query_start > '"+pause+"'").Scan(&have)
			if err == nil && have < n {
				err = fmt.Errorf("%d of %d", have, n)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
	waiting(watch, 3)
	waiting(c.ReplicaSession(t, "n2"), 1)
	close(read)
	exec(lock, "COMMIT")
	released()
	for range cap(results) {
		if err := <-results; err != nil {
			t.Error(err)
		}
	}
}

// loseClient takes the power from a client's host while it holds locks, in each state
// that a session can be in. The function that it returns waits until they are free.
func loseClient(t *testing.T, c *clustertest.Cluster, watch *pgx.Conn) (released func()) {
	t.Helper()
	ctx := clustertest.Within(t, clustertest.Timeout)
	const host = "laptop"
	if err := c.AddHosts(ctx, host); err != nil {
		t.Fatal(err)
	}
	if _, err := watch.Exec(ctx, "CREATE TABLE held_idle (); CREATE TABLE held_busy (); CREATE TABLE held_reading ()"); err != nil {
		t.Fatal(err)
	}
	url := fmt.Sprintf("host=%s user=%s dbname=%s password=%s sslmode=require", c.Addr("n2"), testbed.AppUser, testbed.AppDatabase, testbed.AppPassword)
	for _, script := range []string{
		`(echo "BEGIN; LOCK held_idle;"; sleep 3600) | psql -Xq "$0"`,
		`psql -Xq "$0" -c "BEGIN; LOCK held_busy; SELECT pg_sleep(3600)"`,
		`psql -Xq "$0" -c "BEGIN; LOCK held_reading; COPY big TO STDOUT" | sleep 3600`,
	} {
		if err := c.Host(host).Command(t.Context(), "sh", "-c", script, url).Start(); err != nil {
			t.Fatal(err)
		}
	}
	locks := func(want int) {
		t.Helper()
		err := testbed.Until(ctx, fmt.Sprintf("%d locks to be held", want), func() error {
			var n int
			err := watch.QueryRow(ctx, "SELECT count(*) FROM pg_locks JOIN pg_class ON pg_class.oid = relation WHERE relname LIKE 'held_%'").Scan(&n)
			if err == nil && n != want {
				err = fmt.Errorf("there are %d", n)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
	locks(3)
	if err := c.PowerOff(host); err != nil {
		t.Fatal(err)
	}
	off := time.Now()
	return func() {
		t.Helper()
		locks(0)
		t.Logf("the locks of a client whose host is gone are free %s later at the latest", time.Since(off).Round(time.Second))
		if _, err := watch.Exec(ctx, "DROP TABLE held_idle, held_busy, held_reading"); err != nil {
			t.Error(err)
		}
	}
}

// lateReader takes nothing until it may.
type lateReader struct{ from <-chan struct{} }

func (r *lateReader) Write(p []byte) (int, error) {
	<-r.from
	return io.Discard.Write(p)
}

// oldSessions are with processes of HAProxy that two reloads have replaced. They must
// end when the primary's host has lost its power, like new ones.
func oldSessions(t *testing.T, c *clustertest.Cluster) {
	before := c.AwaitHealthy(t)
	lost := before.Leader
	via := clustertest.OtherDataNode(lost)
	kinds := map[string]*pgx.Conn{}
	open := func(when string) {
		kinds["busy "+when], kinds["listening "+when] = c.Session(t, via, 5432), c.Session(t, via, 5432)
	}
	open("before two reloads")
	c.MustRun(t, via, "reload")
	open("before one")
	c.MustRun(t, via, "reload")
	open("after them")

	type end struct {
		name  string
		err   error
		after time.Duration
	}
	ends := make(chan end, len(kinds))
	ctx := clustertest.Within(t, clustertest.Timeout)
	var off time.Time
	started := make(chan struct{})
	for name, conn := range kinds {
		go func() {
			var err error
			if name[0] == 'b' {
				_, err = conn.Exec(ctx, "SELECT pg_sleep(3600)")
			} else if _, err = conn.Exec(ctx, "LISTEN news"); err == nil {
				_, err = conn.WaitForNotification(ctx)
			}
			<-started
			ends <- end{name, err, time.Since(off)}
		}()
	}
	watch := c.Session(t, via, 5432)
	err := testbed.Until(ctx, "the sessions to be at it", func() error {
		var n int
		err := watch.QueryRow(ctx, "SELECT count(*) FROM pg_stat_activity WHERE query = 'LISTEN news' AND state = 'idle' OR query = 'SELECT pg_sleep(3600)'").Scan(&n)
		if err == nil && n < len(kinds) {
			err = fmt.Errorf("%d of %d", n, len(kinds))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	off = time.Now()
	if err := c.PowerOff(lost); err != nil {
		t.Fatal(err)
	}
	close(started)
	for range kinds {
		e := <-ends
		t.Logf("%s: ended %s after the loss: %v", e.name, e.after.Round(100*time.Millisecond), e.err)
		if e.err == nil || errors.Is(e.err, context.DeadlineExceeded) {
			t.Errorf("the session %s hangs", e.name)
		}
	}
	if err := c.PowerOn(t.Context(), lost); err != nil {
		t.Fatal(err)
	}
}
