//go:build full

package operations

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

const directPort = 5434

// TestDirectPortAndCancelRelay covers the port that bypasses the pooler, and the relay for cancel requests.
func TestDirectPortAndCancelRelay(t *testing.T) {
	r := sharedRig(t)
	l := r.occupyPort(t, "n2", ":5434")
	r.MustFail(t, "n1", []string{"config", "set", "direct_port=5434"}, "n2", "already in use")
	clustertest.Must(t, l.Close())
	r.MustFail(t, "n1", []string{"config", "set", "direct_port=5443"}, "reserves")

	unpooled := r.Session(t, "n1", 5432)
	r.setConfig(t, "set", "--json", "pooler=transaction", "direct_port=5434")
	r.cancelThrough(t, r.Session(t, "n1", directPort), "n2:5434")
	r.cancelThrough(t, unpooled, "n2:5432")
	r.cancelThrough(t, unpooled, "n1:5432")
	clustertest.Must(t, unpooled.Close(t.Context()))
	awaitPooledBypass(t, r.Cluster, r.AwaitHealthy(t).Leader)
	for _, host := range []string{"n1", "n2"} {
		r.cancelThrough(t, r.Session(t, host, 5432), clustertest.OtherDataNode(host)+":5432")
	}

	status := r.AwaitHealthy(t)
	if len(status.Direct) != 2 {
		t.Errorf("status lists the direct addresses %v", status.Direct)
	}
	for _, leader := range []string{clustertest.OtherDataNode(status.Leader), status.Leader} {
		r.checkSwitchedTo(t, r.runOperation(t, "n1", "switchover"), leader)
		for _, host := range []string{"n1", "n2"} {
			c := r.Session(t, host, directPort)
			for _, sql := range []string{"CREATE TEMP TABLE kept ()", "DROP TABLE kept"} { // needs the primary, and one session
				_, err := c.Exec(timeoutCtx(t, waitTimeout), sql)
				clustertest.Must(t, err)
			}
		}
		r.AwaitHealthy(t)
	}
	r.setConfig(t, "set", "--json", "pooler=off", "direct_port=off")
	r.checkPoolerOff(t)
}

// cancelThrough runs a statement and cancels it with an unencrypted request to NODE:PORT.
func (r *testRig) cancelThrough(t *testing.T, c *pgx.Conn, target string) {
	t.Helper()
	ctx, observer := timeoutCtx(t, waitTimeout), r.Session(t, "n1", directPort)
	result := c.PgConn().Exec(ctx, "SET LOCAL statement_timeout = 0; SELECT pg_sleep(600)")
	clustertest.Must(t, testbed.Until(ctx, "the statement to run", func() error {
		return observer.QueryRow(ctx, "SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND query LIKE '%(600)'").Scan()
	}))
	host, port, _ := strings.Cut(target, ":")
	conn, err := r.Lab.Dial(ctx, "tcp", net.JoinHostPort(r.Addr(host), port))
	clustertest.Must(t, err)
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(waitTimeout))
	request, err := (&pgproto3.CancelRequest{ProcessID: c.PgConn().PID(), SecretKey: c.PgConn().SecretKey()}).Encode(nil)
	clustertest.Must(t, err)
	_, err = conn.Write(request)
	clustertest.Must(t, err)
	_, _ = io.Copy(io.Discard, conn)
	if err := result.Close(); err == nil || !strings.Contains(err.Error(), "57014") {
		t.Fatalf("the request through %s did not cancel the statement: %v", target, err)
	}
}
