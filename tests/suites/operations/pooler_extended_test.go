//go:build full && extended

package operations

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

func TestPoolerOperations(t *testing.T) {
	r := sharedRig(t)
	r.UnderWrites(t, r.testPooler)
}

// testPooler enables PgBouncer and switches over and back. Persistent connections, busy or idle, must see no error. Disabling the
// pooler must leave none of it running.
func (r *testRig) testPooler(t *testing.T, _ *testbed.Writer) {
	r.MustFail(t, "n1", []string{"config", "set", "pooler=on"}, "off, transaction or session")
	plan := r.MustRun(t, "n1", "config", "set", "--dry-run", "pooler=transaction")
	if !strings.Contains(plan, "prepared statements") || strings.Contains(plan, "is unknown") {
		t.Errorf("the plan lacks the notes for the nodes' PgBouncer:\n%s", plan)
	}
	l := r.occupyPort(t, "n2", poolerAddrs[1])
	r.MustFail(t, "n1", []string{"config", "set", "pooler=transaction"}, "port 5443 of 127.0.0.2 on n2", "taken")
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	r.checkPoolerOff(t)
	term := r.Terminal(t, "n1", "config", "set", "pooler=transaction")
	term.AwaitText(t, "Django", "Make these changes?")
	term.Type(t, "y\n")
	term.AwaitExit(t)

	var writers []*testbed.Writer
	var idle []*pgx.Conn
	for _, host := range []string{"n1", "n2"} {
		w, err := r.StartSessionWriter(t.Context(), r.NextID(), host)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { w.Stop() })
		writers, idle = append(writers, w), append(idle, r.Session(t, host, 5432))
	}
	leader := r.AwaitHealthy(t).Leader
	for range 2 {
		for _, w := range writers {
			r.AwaitCommit(t, w)
		}
		leader = clustertest.OtherDataNode(leader)
		r.checkSwitchedTo(t, r.runOperation(t, "n1", "switchover"), leader)
		for i, c := range idle {
			var addr string
			if err := c.QueryRow(timeoutCtx(t, waitTimeout), "SELECT host(inet_server_addr())").Scan(&addr); err != nil ||
				addr != r.Addr(leader) {
				t.Errorf("an idle connection to n%d leads to %q, want %s: %v", i+1, addr, r.Addr(leader), err)
			}
		}
		for _, w := range writers {
			r.RequireNoClientErrors(t, w)
		}
		if t.Failed() {
			t.FailNow()
		}
	}
	r.checkPooledRestart(t, leader, writers)
	for _, w := range writers {
		writes := w.Stop()
		r.Writes = append(r.Writes, writes...)
		gap, _, _ := testbed.LongestOutage(writes)
		t.Logf("one connection through PgBouncer: %d commits, the longest time without one %s",
			len(testbed.Acked(writes)), gap.Round(time.Millisecond))
	}
	r.checkPoolerUpgrade(t)
	r.checkPoolerAfterBoot(t, clustertest.OtherDataNode(leader))
	r.checkSessionPooling(t, leader)
	r.setConfig(t, "set", "--json", "pooler=off")
	r.checkPoolerOff(t)
}

// checkPooledRestart restarts the primary in place. Pooled clients must see no error, and PgBouncer must promptly resume reusing
// server connections.
func (r *testRig) checkPooledRestart(t *testing.T, leader string, writers []*testbed.Writer) {
	t.Helper()
	r.MustRun(t, "n1", "restart", "--yes", leader)
	for _, w := range writers {
		r.AwaitCommit(t, w)
		r.RequireNoClientErrors(t, w)
	}
	// Time out before the automatic reset, which happens 30 s after the restart began.
	r.awaitPoolerSetting(t, 15*time.Second, "server_lifetime|3600")
}

// checkSessionPooling checks that each client has its own PostgreSQL session until a switchover terminates it.
func (r *testRig) checkSessionPooling(t *testing.T, leader string) {
	t.Helper()
	r.setConfig(t, "set", "--json", "pooler=session")
	r.awaitPoolerSetting(t, waitTimeout, "pool_mode|session")
	clients := []*pgx.Conn{r.Session(t, "n1", 5432), r.Session(t, "n1", 5432), r.Session(t, "n2", 5432)}
	for _, sql := range []string{"CREATE TEMP TABLE mine AS SELECT 1", "TABLE mine"} {
		for i, c := range clients {
			if _, err := c.Exec(timeoutCtx(t, waitTimeout), sql); err != nil {
				t.Errorf("%s on connection %d: %v", sql, i, err)
			}
		}
	}
	// Open more connections than the pool has in transaction mode.
	for i := range 25 {
		if _, err := r.Session(t, "n1", 5432).Exec(timeoutCtx(t, waitTimeout), "SELECT"); err != nil {
			t.Errorf("connection %d of 25 at a time: %v", i+1, err)
		}
	}
	r.checkSwitchedTo(t, r.runOperation(t, "n1", "switchover"), clustertest.OtherDataNode(leader))
	for i, c := range clients {
		if _, err := c.Exec(timeoutCtx(t, waitTimeout), "TABLE mine"); err == nil {
			t.Errorf("connection %d has kept its session", i)
		}
	}
	for _, host := range []string{"n1", "n2"} {
		if _, err := r.Session(t, host, 5432).Exec(timeoutCtx(t, waitTimeout), "SELECT"); err != nil {
			t.Errorf("a new connection to %s: %v", host, err)
		}
	}
}

// checkPoolerUpgrade checks that upgrading the PgBouncer binary restarts only PgBouncer.
func (r *testRig) checkPoolerUpgrade(t *testing.T) {
	t.Helper()
	before, startTimes := r.childPIDs(t, "pgbouncer"), r.postgresStartTimes(t)
	for _, host := range []string{"n1", "n2"} {
		r.replaceOnDisk(t, host, "/usr/sbin/pgbouncer")
	}
	r.AwaitStatus(t, "n1", "both to wait for a restart", func(s api.Status) bool {
		return clustertest.PendingPrograms(s, "n1") == "pgbouncer" && clustertest.PendingPrograms(s, "n2") == "pgbouncer"
	})
	r.MustRun(t, "n1", "upgrade", "postgres", "--yes", "--no-download")
	r.AwaitStatus(t, "n1", "nothing to wait", func(s api.Status) bool {
		return s.Health == api.Healthy && !s.Conditions.Has(api.CodePackagesPending)
	})
	for host, pid := range r.childPIDs(t, "pgbouncer") {
		if pid == before[host] {
			t.Errorf("the old PgBouncer runs on %s", host)
		}
		r.Session(t, host, 5432)
	}
	if current := r.postgresStartTimes(t); !maps.Equal(current, startTimes) {
		t.Errorf("PostgreSQL restarted for it: %v, then %v", startTimes, current)
	}
}

// checkPoolerAfterBoot checks that a booting host routes clients to PgBouncer from the start. Otherwise direct clients could take
// all connection slots and block logins indefinitely.
func (r *testRig) checkPoolerAfterBoot(t *testing.T, host string) {
	t.Helper()
	stat := func() fs.FileInfo {
		info, err := os.Stat(r.Host(host).Path("/var/lib/pgha/haproxy/haproxy.cfg"))
		if err != nil {
			t.Fatal(err)
		}
		return info
	}
	before := stat()
	if err := errors.Join(r.PowerOff(host), r.PowerOn(timeoutCtx(t, waitTimeout), host)); err != nil {
		t.Fatal(err)
	}
	r.AwaitHealthy(t)
	if !os.SameFile(before, stat()) {
		t.Errorf("HAProxy on %s was configured anew: for a while it led clients past PgBouncer", host)
	}
}

// awaitPoolerSetting waits until SHOW CONFIG on each PgBouncer lists setting ("name|value").
func (r *testRig) awaitPoolerSetting(t *testing.T, d time.Duration, setting string) {
	t.Helper()
	ctx := timeoutCtx(t, d)
	for _, host := range []string{"n1", "n2"} {
		err := testbed.Until(ctx, setting+" of PgBouncer on "+host, func() error {
			out, err := r.Host(host).Run(ctx, "psql", "-h", "/run/pgha/pooler", "-p", "5443",
				"-U", "pgha_console", "-XAt", "-c", "SHOW CONFIG", "pgbouncer")
			if err == nil && !strings.Contains(out, "\n"+setting+"|") {
				err = errors.New("it has another")
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
}
