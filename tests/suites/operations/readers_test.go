//go:build full

package operations

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sync/errgroup"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// testReadersReturn opens sessions of port 5433 while the replica is down. Once it is back, each must end outside a transaction, so
// that its client reaches the replica, also after a reload of HAProxy. Sessions of the other ports must stay.
func (r *testRig) testReadersReturn(t *testing.T) {
	replica := clustertest.OtherDataNode(r.AwaitHealthy(t).Leader)
	r.MustRun(t, "n1", "pause") // Patroni leaves the replica stopped, and its node's HAProxy keeps serving
	isPostmaster := func(p lab.Proc) bool { return p.Comm == "postgres" && slices.Contains(p.Cmdline, "-D") }
	if n, err := r.Host(replica).SignalAll(isPostmaster, syscall.SIGINT); err != nil || n == 0 {
		t.Fatalf("stop %d postmasters: %v", n, err)
	}
	var idle, busy, others []*pgx.Conn
	for _, host := range []string{"n1", "n2"} {
		idle = append(idle, r.fallbackSession(t, host))
		busy = append(busy, r.fallbackSession(t, host))
		others = append(others, r.Session(t, host, 5432))
	}
	report, err := r.fallbackSession(t, replica).Begin(t.Context())
	clustertest.Must(t, err)
	var load errgroup.Group
	for _, c := range busy {
		load.Go(func() error { return queryUntilEnded(timeoutCtx(t, 2*waitTimeout), c) })
	}
	r.MustRun(t, "n1", "resume")
	r.setConfig(t, "set", "--json", "direct_port=5434") // reloads HAProxy
	others = append(others, r.Session(t, replica, directPort))

	for _, c := range idle {
		awaitTermination(t, c)
	}
	clustertest.Must(t, load.Wait())
	clustertest.Must(t, report.Commit(t.Context()))
	awaitTermination(t, report.Conn())
	for _, host := range []string{"n1", "n2"} {
		if inRecovery, err := isInRecovery(t, r.Session(t, host, 5433)); err != nil || !inRecovery {
			t.Errorf("a reader that reconnects to %s does not reach the replica: %v", host, err)
		}
	}
	for _, c := range others {
		clustertest.Must(t, c.Ping(timeoutCtx(t, waitTimeout)))
	}
	r.setConfig(t, "set", "--json", "direct_port=off")
}

// fallbackSession opens a session of port 5433 that reaches the primary. It retries until HAProxy has noticed that no replica serves.
func (r *testRig) fallbackSession(t *testing.T, host string) (c *pgx.Conn) {
	t.Helper()
	ca, err := r.CA(host)
	clustertest.Must(t, err)
	config, err := testbed.AppConfig(r.Lab, ca, r.Addr(host), 5433)
	clustertest.Must(t, err)
	ctx := timeoutCtx(t, waitTimeout)
	clustertest.Must(t, testbed.Until(ctx, "port 5433 to lead to the primary", func() error {
		if c, err = pgx.ConnectConfig(ctx, config); err != nil {
			return err
		}
		if inRecovery, err := isInRecovery(t, c); err != nil || inRecovery {
			return errors.Join(errors.New("it leads to the replica"), err, c.Close(ctx))
		}
		return nil
	}))
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

func isInRecovery(t *testing.T, c *pgx.Conn) (inRecovery bool, err error) {
	t.Helper()
	err = c.QueryRow(timeoutCtx(t, waitTimeout), "SELECT pg_is_in_recovery()").Scan(&inRecovery)
	return inRecovery, err
}

// queryUntilEnded runs one query after the other, as a connection of a busy pool does. It fails if the session outlasts ctx.
func queryUntilEnded(ctx context.Context, c *pgx.Conn) error {
	for !c.IsClosed() && ctx.Err() == nil {
		_, _ = c.Exec(ctx, "SELECT pg_sleep(0.02)")
	}
	return ctx.Err()
}

// awaitTermination waits for admin_shutdown without using the session.
func awaitTermination(t *testing.T, c *pgx.Conn) {
	t.Helper()
	var pg *pgconn.PgError
	if err := c.PgConn().WaitForNotification(timeoutCtx(t, waitTimeout)); !errors.As(err, &pg) || pg.Code != "57P01" {
		t.Fatalf("a reader on the primary got %v, want 57P01", err)
	}
}
