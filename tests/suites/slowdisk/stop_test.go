//go:build full && extended

package slowdisk

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/pg/pgprogress"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/wait"
)

// awaitWork waits until status shows work of a node that has advanced for so long.
func awaitWork(t *testing.T, c *clustertest.Cluster, node string, kind pgprogress.Kind, lasted time.Duration) {
	t.Helper()
	s := c.AwaitStatus(t, node, "a long "+string(kind), func(s api.Status) bool {
		for _, m := range s.Members {
			if m.Name == node && m.IsWorking(kind) && m.Work.Elapsed > lasted {
				return s.Conditions.On(node).Has(api.CodePostgresBusy)
			}
		}
		return false
	})
	t.Log(strings.Join(s.ToDo, "\n"))
}

func TestLongStops(t *testing.T) {
	const megabytes = 90
	c := newCluster(t, "--profile", "wide")
	c.Setup(t, func(t *testing.T) { loadPages(t, c, megabytes) })
	scenario := func(name string, run func(t *testing.T, primary, replica string)) {
		c.Scenario(t, name, func(t *testing.T) {
			primary := c.AwaitHealthy(t).Leader
			replica := map[string]string{"n1": "n2", "n2": "n1"}[primary]
			dirtyPages(t, c, megabytes)
			want := sumOfPages(t, c, primary)
			run(t, primary, replica)
			limit(c, lab.DiskLimits{}, primary, replica)
			c.AwaitHealthy(t)
			for _, node := range []string{primary, replica} {
				wait.Until(t, "the rows on "+node, func() bool { return sumOfPages(t, c, node) == want })
			}
		})
	}
	scenario("a stopping primary switches over", func(t *testing.T, primary, replica string) {
		limit(c, lab.DiskLimits{IOPS: 90}, primary)
		daemon, _ := c.Daemon(primary)
		clustertest.Must(t, c.Host(primary).Signal(daemon, syscall.SIGTERM)) // c.Signal would wait for the exit
		awaitWork(t, c, primary, pgprogress.Checkpoint, 95*time.Second)
		limit(c, lab.DiskLimits{}, primary)
		clustertest.Must(t, c.WaitExit(clustertest.Within(t, clustertest.Timeout), primary))
		events := c.MustRun(t, replica, "events")
		if !strings.Contains(events, "handing the primary over") || strings.Contains(events, "without having switched over") {
			t.Errorf("there was no switchover:\n%s", events)
		}
		clustertest.Must(t, c.Run(t.Context(), primary))
	})
	scenario("status shows a crash recovery", func(t *testing.T, primary, _ string) {
		clustertest.Must(t, c.PowerOff(primary))
		limit(c, lab.DiskLimits{IOPS: 200}, primary)
		clustertest.Must(t, c.PowerOn(t.Context(), primary))
		awaitWork(t, c, primary, pgprogress.Recovery, 10*time.Second)
	})
	scenario("reinit waits for a shutdown", func(t *testing.T, primary, replica string) {
		c.Query(t, primary, "CHECKPOINT") // the replica writes its pages only for a new checkpoint
		limit(c, lab.DiskLimits{IOPS: 50}, replica)
		ended := make(chan error, 1)
		go func() {
			_, err := c.Pgha(t.Context(), primary, "reinit", "--yes", replica)
			ended <- err
		}()
		awaitWork(t, c, replica, pgprogress.Shutdown, 160*time.Second)
		limit(c, lab.DiskLimits{}, replica)
		clustertest.Must(t, <-ended)
	})
	scenario("reinit gives up on a stuck shutdown", func(t *testing.T, primary, replica string) {
		isCheckpointer := func(p lab.Proc) bool { return strings.Contains(strings.Join(p.Cmdline, " "), ": checkpointer") }
		_, err := c.Host(replica).SignalAll(isCheckpointer, syscall.SIGSTOP)
		clustertest.Must(t, err)
		c.MustFail(t, primary, []string{"reinit", "--yes", replica}, "no progress")
	})
}
