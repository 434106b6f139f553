//go:build full

package applications

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// testPooledClients runs pooled clients that read slowly, stop mid-query or idle in a transaction. They must block neither other
// clients nor a switchover, and must notice the loss of the primary.
func testPooledClients(t *testing.T, c *clustertest.Cluster) {
	c.Setup(t, func(t *testing.T) {
		c.MustRun(t, "n1", "config", "set", "--yes", "pooler=transaction")
		c.MustRun(t, "n1", "psql", "-d", "app", "-c",
			"CREATE TABLE wide AS SELECT repeat(md5(i::text), 8) AS pad FROM generate_series(1, 200000) i; GRANT SELECT ON wide TO app")
	})

	c.Scenario(t, "new databases", func(t *testing.T) { testPooledNewDatabases(t, c) })
	c.Scenario(t, "new defaults of a role", func(t *testing.T) { testPooledRoleDefaults(t, c) })
	c.Scenario(t, "pg_dump", func(t *testing.T) { testPooledDumps(t, c) })
	c.Scenario(t, "switchover", func(t *testing.T) {
		stalled := startStalledClients(t, c, "n1", 30)
		w, err := c.StartSessionWriter(t.Context(), c.NextID(), "n2")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { w.Stop() })
		c.AwaitCommit(t, w)
		const warning = "clients of app wait for a connection to database app"
		s := c.AwaitStatus(t, "witness", "the ones that wait",
			func(s api.Status) bool { return s.Health == api.Degraded && findToDo(s, warning) != "" })
		steps, err := c.Host("n1").Command(clustertest.Within(t, clustertest.Timeout), bin, "switchover").CombinedOutput()
		if err != nil {
			t.Fatalf("the switchover: %v: %s", err, steps)
		}
		t.Logf("%s", steps)
		c.RequireNoClientErrors(t, w)
		_, remedy, _ := strings.Cut(findToDo(s, warning), ": pgha ")
		stalled.awaitAll(t, func() { // queued clients take the freed connections and idle in turn
			if out, err := c.Host("n1").Command(clustertest.Within(t, clustertest.Timeout),
				"sh", "-c", bin+" "+remedy).CombinedOutput(); err != nil {
				t.Errorf("pgha %s: %v: %s", remedy, err, out)
			}
		})
		c.Writes = append(c.Writes, w.Stop()...)
		c.AwaitHealthy(t)
		c.RequireNoLostCommits(t)
	})

	c.Scenario(t, "loss of the primary", func(t *testing.T) {
		lost := c.AwaitHealthy(t).Leader
		via := clustertest.OtherDataNode(lost)
		stalled := startStalledClients(t, c, via, 3)
		w, err := c.StartSessionWriter(t.Context(), c.NextID(), via)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { w.Stop() })
		c.AwaitCommit(t, w)
		if err := c.PowerOff(lost); err != nil {
			t.Fatal(err)
		}
		stalled.awaitAll(t, func() {})
		c.AwaitCommit(t, w)
		if err := c.PowerOn(clustertest.Within(t, clustertest.Timeout), lost); err != nil {
			t.Fatal(err)
		}
		c.AwaitHealthy(t)
		c.Writes = append(c.Writes, w.Stop()...)
		c.RequireNoLostCommits(t)
	})

	c.Scenario(t, "a limit on postgres", func(t *testing.T) { testLimitOnPostgres(t, c) })
	c.Scenario(t, "a packaged application", func(t *testing.T) { testPackagedApplication(t, c) })

	c.MustRun(t, "n1", "psql", "-d", "app", "-c", "DROP TABLE wide")
	c.MustRun(t, "n1", "config", "set", "--yes", "pooler=off")
}

// stalledClients are clients that hold a server connection or wait for one.
type stalledClients struct {
	resume  chan struct{} // closed to let the slow clients continue
	results chan clientResult
	n       int
}

type clientResult struct {
	name string
	err  error
}

// startStalledClients connects to the host's pooler with a slow reader, a client that has sent half a query, and clients that
// idle in transactions.
func startStalledClients(t *testing.T, c *clustertest.Cluster, host string, idle int) *stalledClients {
	t.Helper()
	ctx := clustertest.Within(t, clustertest.Timeout)
	h := &stalledClients{resume: make(chan struct{}), results: make(chan clientResult, idle+2), n: idle + 2}
	slow := c.Session(t, host, 5432)
	go func() {
		tag, err := slow.PgConn().CopyTo(ctx, &blockingWriter{unblock: h.resume}, "COPY wide TO STDOUT")
		if err == nil && tag.RowsAffected() != 200_000 {
			err = fmt.Errorf("%d rows came, and no error", tag.RowsAffected())
		}
		h.results <- clientResult{"the slow reader", err}
	}()

	partial, err := c.Session(t, host, 5432).PgConn().Hijack()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = partial.Conn.Close() })
	const query = "SELECT 'the rest of this query comes late'"
	message := append(binary.BigEndian.AppendUint32([]byte{'Q'}, uint32(4+len(query)+1)), query+"\x00"...)
	if _, err := partial.Conn.Write(message[:len(message)/2]); err != nil {
		t.Fatal(err)
	}
	go func() {
		<-h.resume
		_, err := partial.Conn.Write(message[len(message)/2:])
		if err == nil {
			err = partial.Conn.SetReadDeadline(time.Now().Add(clustertest.Timeout))
		}
		if err == nil {
			_, err = partial.Conn.Read(make([]byte, 1))
		}
		if errors.Is(err, io.EOF) {
			err = errors.New("the connection was closed")
		}
		h.results <- clientResult{"half a query", err}
	}()

	// All clients log in first, because a login can wait for a pool that the transactions have exhausted.
	var sessions []*pgx.Conn
	for range idle {
		sessions = append(sessions, c.Session(t, host, 5432))
	}
	for i, conn := range sessions {
		go func() {
			h.results <- clientResult{fmt.Sprintf("idle transaction %d", i+1), idleInTransaction(ctx, conn)}
		}()
	}
	return h
}

// idleInTransaction begins a transaction and blocks until the server terminates it.
func idleInTransaction(ctx context.Context, conn *pgx.Conn) error {
	_, err := conn.Exec(ctx, "BEGIN; SELECT 1")
	if err != nil {
		return err
	}
	nc := conn.PgConn().Conn()
	if err := nc.SetReadDeadline(time.Now().Add(clustertest.Timeout)); err != nil {
		return err
	}
	if _, err := nc.Read(make([]byte, 1)); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// awaitAll waits for every client's result or error, calling applyRemedy periodically meanwhile.
func (c *stalledClients) awaitAll(t *testing.T, applyRemedy func()) {
	t.Helper()
	close(c.resume)
	for n := 0; n < c.n; n++ {
		var e clientResult
		select {
		case e = <-c.results:
		case <-time.After(2 * time.Second):
			applyRemedy()
			n--
			continue
		}
		t.Logf("%s: %v", e.name, e.err)
		var timeout interface{ Timeout() bool }
		if errors.Is(e.err, context.DeadlineExceeded) || errors.As(e.err, &timeout) && timeout.Timeout() {
			t.Errorf("%s hangs", e.name)
		}
	}
}

// testPooledRoleDefaults changes two defaults while a client keeps the pool's connection open. PgBouncer tracks only TimeZone.
func testPooledRoleDefaults(t *testing.T, c *clustertest.Cluster) {
	for _, change := range []struct{ name, value string }{{"lock_timeout", "7h"}, {"TimeZone", "Pacific/Auckland"}} {
		ctx, cancel := context.WithTimeout(t.Context(), clustertest.Timeout)
		defer cancel()
		busy := c.Session(t, "n2", 5432)
		c.MustRun(t, "n1", "psql", "-c", fmt.Sprintf("ALTER ROLE app SET %s = '%s'", change.name, change.value))
		clustertest.Must(t, testbed.Until(ctx, "the new "+change.name, func() error {
			if _, err := busy.Exec(ctx, "SELECT"); err != nil {
				return testbed.Permanent(err)
			}
			fresh := c.Session(t, "n2", 5432)
			defer fresh.Close(ctx)
			rows, err := fresh.PgConn().Exec(ctx, "SHOW "+change.name).ReadAll()
			if err == nil && string(rows[0].Rows[0][0]) != change.value {
				return fmt.Errorf("it is still %s", rows[0].Rows[0][0])
			}
			return err
		}))
		c.MustRun(t, "n1", "psql", "-c", "ALTER ROLE app RESET "+change.name)
	}
}
