//go:build full && extended

package slowdisk

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/safety"
)

// runningCopy is a pgha reinit of n2.
type runningCopy struct {
	*clustertest.Cluster
	outputPath string
	exit       chan error
}

// startCopy returns in the middle of a copy, which the primary's disk keeps slow.
func startCopy(t *testing.T, c *clustertest.Cluster) runningCopy {
	t.Helper()
	c.AwaitHealthy(t)
	clustertest.Must(t, c.Host("n1").EvictCache())
	limit(c, lab.DiskLimits{IOPS: 5000, BytesPerSecond: 6e6}, "n1")
	r := runningCopy{Cluster: c, outputPath: filepath.Join(t.TempDir(), "output"), exit: make(chan error, 1)}
	output, err := os.Create(r.outputPath)
	clustertest.Must(t, err)
	cmd := c.Host("n1").Command(clustertest.Within(t, 3*clustertest.Timeout), bin, "reinit", "--yes", "n2")
	cmd.Stdout, cmd.Stderr = output, output
	go func() { r.exit <- errors.Join(cmd.Run(), output.Close()) }()
	t.Cleanup(func() { t.Log(r.output()) })
	r.awaitAttempt(t)
	return r
}

func (r runningCopy) awaitAttempt(t *testing.T) {
	t.Helper()
	clustertest.AwaitTrue(t, "a running copy", func() bool {
		return r.Query(t, "n1", "SELECT bool_or(backup_streamed > 30e6) FROM pg_stat_progress_basebackup") == "t"
	})
}

func (r runningCopy) output() string {
	text, _ := os.ReadFile(r.outputPath) // the callers miss their text
	return string(text)
}

func (r runningCopy) awaitOutput(t *testing.T, text string) {
	t.Helper()
	clustertest.AwaitTrue(t, text, func() bool { return strings.Contains(r.output(), text) })
}

// finishFirstAttempt calls disturb, and checks that the replica then starts from the attempt that was running before.
func (r runningCopy) finishFirstAttempt(t *testing.T, disturb func()) {
	t.Helper()
	label := runShell(t, r.Cluster, "n2", "cat "+clustertest.DataDir+"/backup_label")
	disturb()
	limit(r.Cluster, lab.DiskLimits{}, "n1")
	clustertest.Must(t, <-r.exit)
	if got := runShell(t, r.Cluster, "n2", "cat "+clustertest.DataDir+"/backup_label.old"); got != label {
		t.Errorf("the copy began again: its label was\n%s\nand is\n%s", label, got)
	}
	requireEqualPages(t, r.Cluster)
	runShell(t, r.Cluster, "n2", "rm -r "+clustertest.DataDir+".aside-*")
}

func requireEqualPages(t *testing.T, c *clustertest.Cluster) {
	t.Helper()
	c.AwaitHealthy(t)
	if first, second := sumOfPages(t, c, "n1"), sumOfPages(t, c, "n2"); first != second {
		safety.WrongRestoredData.Errorf(t, "n1 has the sum %s, and n2 has %s", first, second)
	}
}

func runShell(t *testing.T, c *clustertest.Cluster, host, script string) string {
	t.Helper()
	out, err := c.Host(host).Run(clustertest.Within(t, clustertest.Timeout), "sh", "-ec", script)
	clustertest.Must(t, err)
	return strings.TrimSpace(out)
}

func signalTitled(t *testing.T, host *lab.Host, title string, sig syscall.Signal) {
	t.Helper()
	n, err := host.SignalAll(func(p lab.Proc) bool { return len(p.Cmdline) > 0 && strings.Contains(p.Cmdline[0], title) }, sig)
	if n == 0 || err != nil {
		t.Fatalf("signalled %d processes titled %q: %v", n, title, err)
	}
}

func newCopyCluster(t *testing.T, initArgs ...string) *clustertest.Cluster {
	t.Helper()
	c := newCluster(t, initArgs...)
	c.Setup(t, func(t *testing.T) { loadPages(t, c, 60) })
	return c
}

func TestCopySurvivesPause(t *testing.T) {
	c := newCopyCluster(t, "--profile", "steady")
	pause := func(ctx context.Context) { poll.Sleep(ctx, 62*time.Second) }
	c.Scenario(t, "network", func(t *testing.T) {
		startCopy(t, c).finishFirstAttempt(t, func() {
			clustertest.Must(t, c.Lab.Isolate("n2"))
			pause(t.Context())
			clustertest.Must(t, c.Lab.Rejoin("n2"))
		})
	})
	c.Scenario(t, "disk", func(t *testing.T) {
		startCopy(t, c).finishFirstAttempt(t, func() {
			resume := c.Host("n2").StallDiskRequests()
			defer resume()
			pause(t.Context())
		})
	})
}

func TestCopyOfBusyPrimary(t *testing.T) {
	c := newCopyCluster(t)
	c.MustRun(t, "n1", "config", "set", "--yes", "postgresql.max_slot_wal_keep_size=128MB", "postgresql.wal_keep_size=16MB")
	writeSegments := func(n int) {
		c.Query(t, "n1", strings.Repeat("SELECT pg_logical_emit_message(false, 'busy', ''); SELECT pg_switch_wal();", n))
		c.Query(t, "n1", "CHECKPOINT")
	}
	r := startCopy(t, c)
	r.finishFirstAttempt(t, func() {
		signalTitled(t, c.Host("n1"), "sending backup", syscall.SIGSTOP)
		limit(c, lab.DiskLimits{}, "n1")
		for range 4 { // more than the limit
			writeSegments(3)
			clustertest.AwaitTrue(t, "the slot to follow the copy", func() bool {
				return c.Query(t, "n1", "SELECT pg_current_wal_lsn() - restart_lsn < 40e6 FROM pg_replication_slots WHERE slot_name = 'n2'") == "t"
			})
		}

		signalTitled(t, c.Host("n2"), "pg_basebackup", syscall.SIGSTOP)
		writeSegments(5)
		r.awaitOutput(t, "n2 may run out of WAL")
		c.AwaitCondition(t, "witness", api.CodeReplicationSlots, "n1")
		runShell(t, c, "n1", bin+regexp.MustCompile(` psql -c .*"`).FindString(r.output()))
		writeSegments(6)
		signalTitled(t, c.Host("n2"), "pg_basebackup", syscall.SIGCONT)
		signalTitled(t, c.Host("n1"), "sending backup", syscall.SIGCONT)
	})
	if events := c.MustRun(t, "n1", "events"); strings.Contains(events, "its slot was dropped") {
		t.Errorf("the slot was lost:\n%s", events)
	}
}

func TestCopyKeepsFailing(t *testing.T) {
	c := newCopyCluster(t)
	r := startCopy(t, c)
	signalTitled(t, c.Host("n2"), "pg_basebackup", syscall.SIGSTOP)
	clustertest.Must(t, c.AddHosts(t.Context(), "n3"))
	token := c.JoinToken(t, "n1", "token", "create", "--json")
	clustertest.Must(t, c.Start(t.Context(), "n3", "join", "--no-service", "--yes", "--name", "n3", "--address", c.Addr("n3"), token))
	// Both commands refuse an obstacle that exists at their start.
	clustertest.AwaitTrue(t, "both copies", func() bool {
		return c.Query(t, "n1", "SELECT count(*) FROM pg_stat_progress_basebackup") == "2"
	})
	obstacle := clustertest.DataDir + "/unreadable"
	runShell(t, c, "n1", "install -m 0 /dev/null "+obstacle)
	signalTitled(t, c.Host("n2"), "pg_basebackup", syscall.SIGKILL)
	signalTitled(t, c.Host("n3"), "pg_basebackup", syscall.SIGKILL)
	limit(c, lab.DiskLimits{}, "n1")

	if err := <-r.exit; err == nil {
		t.Error("the reinit has succeeded")
	}
	for _, want := range []string{"(attempt 1)", "(attempt 2)", "(attempt 3)", "Permission denied", "the copy keeps failing"} {
		r.awaitOutput(t, want)
		clustertest.AwaitTrue(t, "the join to print "+want, func() bool { return strings.Contains(c.Stderr("n3"), want) })
	}
	runShell(t, c, "n1", "rm "+obstacle)
	requireEqualPages(t, c)
}
