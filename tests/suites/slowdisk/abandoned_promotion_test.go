//go:build full && extended

package slowdisk

import (
	"os"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
)

func TestAbandonedPromotionNeedsNoCopy(t *testing.T) {
	c := newCluster(t, "--profile", "steady")
	loadPages(t, c, 2)
	c.MustRun(t, "n1", "config", "set", "--yes", "async=on")
	c.AwaitHealthy(t)
	// A promotion deletes recycled segments after it has written the first record of its timeline.
	walDir := clustertest.DataDir + "/pg_wal"
	runShell(t, c, "n2", "cd "+walDir+"; runuser -u postgres -- truncate -s 16M $(printf '0000000100000001%08X ' $(seq 0 255))")
	inode := "stat -c %i:%W " + clustertest.DataDir
	before := runShell(t, c, "n2", inode)
	limit(c, lab.SmallCloudDisk, "n2")

	ctx := clustertest.Within(t, clustertest.Timeout)
	switchover := c.Host("n1").Command(ctx, bin, "switchover", "n2")
	clustertest.Must(t, switchover.Start())
	clustertest.Must(t, poll.Until(ctx, 5*time.Millisecond, 0, func() (bool, error) {
		entries, err := os.ReadDir(c.Host("n2").Path(walDir))
		return len(entries) < 230, err
	}))
	signalTitled(t, c.Host("n2"), ": startup", syscall.SIGSTOP)
	limit(c, lab.DiskLimits{}, "n2")
	if switchover.Wait() == nil {
		t.Fatal("the promotion was not abandoned")
	}
	c.AwaitStatus(t, "n1", "the old primary", func(s api.Status) bool { return s.Leader == "n1" && s.Gate != nil && s.Gate.Open })
	dirtyPages(t, c, 2)
	c.AwaitHealthy(t)
	clustertest.AwaitTrue(t, "equal data", func() bool { return sumOfPages(t, c, "n1") == sumOfPages(t, c, "n2") })
	if runShell(t, c, "n2", inode) != before {
		t.Errorf("n2 was copied again:\n%s", c.MustRun(t, "n1", "events"))
	}
}
