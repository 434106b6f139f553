//go:build full

package day2

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
)

// poolerAddrs are where PgBouncer and its way to the primary listen.
var poolerAddrs = []string{"127.0.0.1:5443", "127.0.0.2:5443"}

// pooler switches PgBouncer on and switches over, there and back. Connections that are
// held see no error, whether they write or wait, and none is left when it is off.
func (r *rig) pooler(t *testing.T, _ *testbed.Writer) {
	r.MustFail(t, "n1", []string{"config", "set", "pooler=on"}, "off, transaction or session")
	l := r.listen(t, "n2", poolerAddrs[1])
	r.MustFail(t, "n1", []string{"config", "set", "pooler=transaction"}, "port 5443 of 127.0.0.2 on n2", "taken")
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	r.noPooler(t)
	r.setConfig(t, "set", "--json", "pooler=transaction")

	var holders []*testbed.Writer
	var idle []*pgx.Conn
	for _, host := range []string{"n1", "n2"} {
		w, err := r.StartSessionWriter(t.Context(), r.NextID(), host)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { w.Stop() })
		holders, idle = append(holders, w), append(idle, r.Session(t, host, 5432))
	}
	leader := r.AwaitHealthy(t).Leader
	for range 2 {
		for _, w := range holders {
			r.AwaitCommit(t, w)
		}
		leader = clustertest.OtherDataNode(leader)
		r.switchedTo(t, r.operate(t, "n1", "switchover"), leader)
		for i, c := range idle {
			var addr string
			if err := c.QueryRow(within(t, wait), "SELECT host(inet_server_addr())").Scan(&addr); err != nil || addr != r.Addr(leader) {
				t.Errorf("an idle connection to n%d leads to %q, want %s: %v", i+1, addr, r.Addr(leader), err)
			}
		}
		for _, w := range holders {
			r.RequireNoClientErrors(t, w)
		}
		if t.Failed() {
			t.FailNow()
		}
	}
	r.poolerInPlace(t, leader, holders)
	for _, w := range holders {
		writes := w.Stop()
		r.Writes = append(r.Writes, writes...)
		gap, _, _ := testbed.LongestOutage(writes)
		t.Logf("one connection through PgBouncer: %d commits, the longest time without one %s", len(testbed.Acked(writes)), gap.Round(time.Millisecond))
	}
	r.poolerUpgraded(t)
	r.poolerAfterBoot(t, clustertest.OtherDataNode(leader))
	r.poolerBySession(t, leader)
	r.setConfig(t, "set", "--json", "pooler=off")
	r.noPooler(t)
}

// poolerInPlace restarts the primary in its place: PgBouncer's clients see no error, and
// it keeps its connections to PostgreSQL again at once.
func (r *rig) poolerInPlace(t *testing.T, leader string, holders []*testbed.Writer) {
	t.Helper()
	r.MustRun(t, "n1", "restart", "--yes", leader)
	for _, w := range holders {
		r.AwaitCommit(t, w)
		r.RequireNoClientErrors(t, w)
	}
	// By itself, it would half a minute after the restart began.
	r.poolersTell(t, 15*time.Second, "server_lifetime|3600")
}

// poolersTell waits until each PgBouncer tells of a setting.
func (r *rig) poolersTell(t *testing.T, d time.Duration, setting string) {
	t.Helper()
	ctx := within(t, d)
	for _, host := range []string{"n1", "n2"} {
		err := testbed.Until(ctx, setting+" of PgBouncer on "+host, func() error {
			out, err := r.Host(host).Run(ctx, "psql", "-h", "/run/pgha/pooler", "-p", "5443", "-U", "pgha_console", "-XAt", "-c", "SHOW CONFIG", "pgbouncer")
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

// poolerBySession checks that a client has its session of PostgreSQL for itself, until a
// switchover ends it.
func (r *rig) poolerBySession(t *testing.T, leader string) {
	t.Helper()
	r.setConfig(t, "set", "--json", "pooler=session")
	r.poolersTell(t, wait, "pool_mode|session")
	clients := []*pgx.Conn{r.Session(t, "n1", 5432), r.Session(t, "n1", 5432), r.Session(t, "n2", 5432)}
	for _, sql := range []string{"CREATE TEMP TABLE mine AS SELECT 1", "TABLE mine"} {
		for i, c := range clients {
			if _, err := c.Exec(within(t, wait), sql); err != nil {
				t.Errorf("%s on connection %d: %v", sql, i, err)
			}
		}
	}
	// More than share connections in the other mode.
	for i := range 25 {
		if _, err := r.Session(t, "n1", 5432).Exec(within(t, wait), "SELECT"); err != nil {
			t.Errorf("connection %d of 25 at a time: %v", i+1, err)
		}
	}
	r.switchedTo(t, r.operate(t, "n1", "switchover"), clustertest.OtherDataNode(leader))
	for i, c := range clients {
		if _, err := c.Exec(within(t, wait), "TABLE mine"); err == nil {
			t.Errorf("connection %d has kept its session", i)
		}
	}
	for _, host := range []string{"n1", "n2"} {
		if _, err := r.Session(t, host, 5432).Exec(within(t, wait), "SELECT"); err != nil {
			t.Errorf("a new connection to %s: %v", host, err)
		}
	}
}

// poolerUpgraded has a new program of PgBouncer's on disk started, and nothing else.
func (r *rig) poolerUpgraded(t *testing.T) {
	t.Helper()
	before, postmasters := r.children(t, "pgbouncer"), r.postmasters(t)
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
	for host, pid := range r.children(t, "pgbouncer") {
		if pid == before[host] {
			t.Errorf("the old PgBouncer runs on %s", host)
		}
		r.Session(t, host, 5432)
	}
	if now := r.postmasters(t); !maps.Equal(now, postmasters) {
		t.Errorf("PostgreSQL restarted for it: %v, then %v", postmasters, now)
	}
}

// poolerAfterBoot checks that a host that boots leads clients to PgBouncer from the
// start. Could so many come directly that nobody can log in, it would stay like that.
func (r *rig) poolerAfterBoot(t *testing.T, host string) {
	t.Helper()
	stat := func() fs.FileInfo {
		info, err := os.Stat(r.Host(host).Path("/var/lib/pgha/haproxy/haproxy.cfg"))
		if err != nil {
			t.Fatal(err)
		}
		return info
	}
	before := stat()
	if err := errors.Join(r.PowerOff(host), r.PowerOn(within(t, wait), host)); err != nil {
		t.Fatal(err)
	}
	r.AwaitHealthy(t)
	if !os.SameFile(before, stat()) {
		t.Errorf("HAProxy on %s was configured anew: for a while it led clients past PgBouncer", host)
	}
}

// noPooler checks that nothing of the pooler runs.
func (r *rig) noPooler(t *testing.T) {
	t.Helper()
	for _, host := range []string{"n1", "n2"} {
		r.AwaitStatus(t, host, "no PgBouncer", func(s api.Status) bool {
			return !strings.Contains(fmt.Sprintf("%+v", s.Members), "pgbouncer")
		})
		for _, addr := range poolerAddrs {
			if c, err := r.Host(host).Dial(t.Context(), "tcp", addr); err == nil {
				_ = c.Close()
				t.Errorf("somebody listens on %s of %s", addr, host)
			}
		}
	}
}
