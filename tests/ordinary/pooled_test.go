//go:build full

package ordinary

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
	"pgha/tests/clustertest"
)

// pooled are clients of the pooler that take a result slowly, stop in the middle of a
// query, or sit in a transaction: they keep nobody else from the database, nor a
// switchover from its end, and learn of the loss of the primary.
func pooled(t *testing.T, c *clustertest.Cluster) {
	c.Setup(t, func(t *testing.T) {
		c.MustRun(t, "n1", "config", "set", "--yes", "pooler=transaction")
		c.MustRun(t, "n1", "psql", "-d", "app", "-c",
			"CREATE TABLE wide AS SELECT repeat(md5(i::text), 8) AS pad FROM generate_series(1, 200000) i; GRANT SELECT ON wide TO app")
	})

	c.Scenario(t, "switchover", func(t *testing.T) {
		ends := hold(t, c, "n1", 30)
		w, err := c.StartSessionWriter(t.Context(), c.NextID(), "n2")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { w.Stop() })
		c.AwaitCommit(t, w)
		const told = "clients of app wait for a connection to database app"
		s := c.AwaitStatus(t, "witness", "the ones that wait", func(s api.Status) bool { return s.Health == api.Degraded && todo(s, told) != "" })
		steps, err := c.Host("n1").Command(clustertest.Within(t, clustertest.Timeout), bin, "switchover").CombinedOutput()
		if err != nil {
			t.Fatalf("the switchover: %v: %s", err, steps)
		}
		t.Logf("%s", steps)
		c.RequireNoClientErrors(t, w)
		_, mend, _ := strings.Cut(todo(s, told), ": pgha ")
		ends.all(t, func() { // those that waited are in the places of others, and do no more
			if out, err := c.Host("n1").Command(clustertest.Within(t, clustertest.Timeout), "sh", "-c", bin+" "+mend).CombinedOutput(); err != nil {
				t.Errorf("pgha %s: %v: %s", mend, err, out)
			}
		})
		c.Writes = append(c.Writes, w.Stop()...)
		c.AwaitHealthy(t)
		c.RequireNoLostCommits(t)
	})

	c.Scenario(t, "loss of the primary", func(t *testing.T) {
		lost := c.AwaitHealthy(t).Leader
		via := clustertest.OtherDataNode(lost)
		ends := hold(t, c, via, 3)
		w, err := c.StartSessionWriter(t.Context(), c.NextID(), via)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { w.Stop() })
		c.AwaitCommit(t, w)
		if err := c.PowerOff(lost); err != nil {
			t.Fatal(err)
		}
		ends.all(t, func() {})
		c.AwaitCommit(t, w)
		if err := c.PowerOn(clustertest.Within(t, clustertest.Timeout), lost); err != nil {
			t.Fatal(err)
		}
		c.AwaitHealthy(t)
		c.Writes = append(c.Writes, w.Stop()...)
		c.RequireNoLostCommits(t)
	})

	c.MustRun(t, "n1", "psql", "-d", "app", "-c", "DROP TABLE wide")
	c.MustRun(t, "n1", "config", "set", "--yes", "pooler=off")
}

// held are clients that keep a connection to PostgreSQL, or wait for one.
type held struct {
	read chan struct{} // closed: the slow one reads on
	ends chan end
	n    int
}

type end struct {
	name string
	err  error
}

// hold has clients come through the pooler of a node: a slow one, one that has sent half
// a query, and some that do nothing in their transactions.
func hold(t *testing.T, c *clustertest.Cluster, host string, idle int) *held {
	t.Helper()
	ctx := clustertest.Within(t, clustertest.Timeout)
	h := &held{read: make(chan struct{}), ends: make(chan end, idle+2), n: idle + 2}
	slow := c.Session(t, host, 5432)
	go func() {
		tag, err := slow.PgConn().CopyTo(ctx, &lateReader{from: h.read}, "COPY wide TO STDOUT")
		if err == nil && tag.RowsAffected() != 200_000 {
			err = fmt.Errorf("%d rows came, and no error", tag.RowsAffected())
		}
		h.ends <- end{"the slow reader", err}
	}()

	half, err := c.Session(t, host, 5432).PgConn().Hijack()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = half.Conn.Close() })
	const query = "SELECT 'the rest of this query comes late'"
	message := append(binary.BigEndian.AppendUint32([]byte{'Q'}, uint32(4+len(query)+1)), query+"\x00"...)
	if _, err := half.Conn.Write(message[:len(message)/2]); err != nil {
		t.Fatal(err)
	}
	go func() {
		<-h.read
		_, err := half.Conn.Write(message[len(message)/2:])
		if err == nil {
			err = half.Conn.SetReadDeadline(time.Now().Add(clustertest.Timeout))
		}
		if err == nil {
			_, err = half.Conn.Read(make([]byte, 1))
		}
		if errors.Is(err, io.EOF) {
			err = errors.New("the connection was closed")
		}
		h.ends <- end{"half a query", err}
	}()

	for i := range idle {
		conn := c.Session(t, host, 5432)
		go func() { h.ends <- end{fmt.Sprintf("idle transaction %d", i+1), sit(ctx, conn)} }()
	}
	return h
}

// sit begins a transaction, and returns once it has ended without its doing.
func sit(ctx context.Context, conn *pgx.Conn) error {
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

// all waits until each has an error or its result, and calls mend as long as one has not.
func (h *held) all(t *testing.T, mend func()) {
	t.Helper()
	close(h.read)
	for n := 0; n < h.n; n++ {
		var e end
		select {
		case e = <-h.ends:
		case <-time.After(2 * time.Second):
			mend()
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
