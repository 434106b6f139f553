//go:build full && extended

package systemd_test

import (
	"crypto/rand"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
	"pgha/tests/suites/pairs"
)

// windowPeriod covers several rounds of the job that starts a run, which gives no sign when it decides to wait.
const windowPeriod = 45 * time.Second

// TestPairsWithWindow opens the maintenance window during a restore without the cluster lock, and during one with it.
func TestPairsWithWindow(t *testing.T) {
	cs := &clusterSuite{}
	runScenarios(t, cs.boot, []scenario{
		{"table", cs.ensureSettled, func(t *testing.T) {
			_, replica := cs.primaryAndReplica(t)
			cs.restoreInWindow(t, replica, "--table", "sales", "-d", testbed.AppDatabase)
		}},
		{"restore", cs.ensureSettled, func(t *testing.T) {
			primary, _ := cs.primaryAndReplica(t)
			cs.restoreInWindow(t, primary)
		}},
	})
}

// restoreInWindow restores a dropped table on the worker. The window would reboot all hosts, and must wait until the restore is done.
func (cs *clusterSuite) restoreInWindow(t *testing.T, worker *machine.Machine, flags ...string) {
	ctx := timeoutContext(t, 20*time.Minute)
	query := func(sql string, flags ...string) string {
		return mustRun(ctx, t, cs.n1, slices.Concat([]string{"pgha", "psql"}, flags, []string{"-d", testbed.AppDatabase, "-XAtqc", sql})...)
	}
	const checksum = "SELECT count(*), md5(string_agg(s::text, '' ORDER BY id)) FROM sales s"
	want := query("CREATE TABLE sales AS SELECT id, random() FROM generate_series(1, 50000) id; " + checksum)
	point := rand.Text()
	mustRun(ctx, t, cs.n1, "pgha", "backup", "point", point)
	query("DROP TABLE sales")
	cs.offerUpdates(t, "1", "true")
	cs.runOnAll(t, "touch", "/run/reboot-required")

	// A setting cannot change under the cluster lock, so the window is scheduled first.
	opened := time.Now().Add(90 * time.Second).Truncate(time.Minute)
	cs.openWindow(t, time.Since(opened)-time.Second)
	breakpoint := stopRestoreOn(t, worker)
	restored := make(chan error, 1)
	go func() {
		_, err := cs.n1.Run(ctx, append([]string{"pgha", "restore", "--yes", "--to", "point:" + point}, flags...)...)
		restored <- err
	}()
	clustertest.AwaitTrue(t, "the middle of the copy", breakpoint.Reached)
	waitStatus(t, cs.n1, "several rounds of the window's job", func(s api.Status) bool {
		if s.Updates.Run.Started.After(opened) {
			t.Fatalf("the maintenance began during the restore: %+v", s.Updates.Run)
		}
		return time.Since(opened) > windowPeriod
	})
	clustertest.Must(t, breakpoint.Release())
	clustertest.Must(t, <-restored)

	for rebooted := range cs.machines() { // each host gets its own timeout
		waitStatus(t, cs.n1, "the next reboot", func(s api.Status) bool {
			return s.Updates.Run.Started.After(opened) && len(s.Updates.Run.Rebooted) > rebooted
		})
	}
	waitHealthy(t, cs.machines()...)
	waitStatus(t, cs.n2, "no operation", func(s api.Status) bool { return len(s.Operations) == 0 })
	mustRun(ctx, t, cs.n1, "pgha", "restore", "--yes", "--beside", "--to", "latest")
	for _, server := range []string{"--node n1", "--node n2", "--beside"} {
		if got := query(checksum, strings.Fields(server)...); !strings.HasSuffix(got, want) {
			safety.WrongRestoredData.Errorf(t, "psql %s: got %q, want %q", server, got, want)
		}
	}
	mustRun(ctx, t, cs.n1, "pgha", "restore", "drop", "--yes")
	query("DROP TABLE sales")
}

// stopRestoreOn sets a breakpoint on the disk as the daemon's sandbox has mounted it.
func stopRestoreOn(t *testing.T, m *machine.Machine) *lab.Breakpoint {
	t.Helper()
	mount, err := m.Path("/proc/" + unitProperty(t.Context(), t, m, "MainPID") + "/root/var/lib/pgha/postgres")
	clustertest.Must(t, err)
	breakpoint, err := lab.NewBreakpoint(mount, pairs.MidCopy(pairs.RestoreWorker))
	clustertest.Must(t, err)
	t.Cleanup(func() { clustertest.Must(t, breakpoint.Release()) })
	return breakpoint
}
