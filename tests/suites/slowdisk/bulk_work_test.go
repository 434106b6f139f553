//go:build full && extended

package slowdisk

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// pacedMegabytes gives loadPages a database that is large enough to be paced.
const pacedMegabytes = 64

func hasStoppedProcess(t *testing.T, c *clustertest.Cluster, host string) bool {
	t.Helper()
	out, err := c.Host(host).Run(t.Context(), "sh", "-c", "cat /proc/[0-9]*/stat 2>/dev/null; true")
	clustertest.Must(t, err)
	return strings.Contains(out, ") T ")
}

func TestPacedBackups(t *testing.T) {
	c := newCluster(t)
	loadPages(t, c, pacedMegabytes)
	c.MustRun(t, "n1", "config", "set", "postgresql.checkpoint_timeout=30s", "postgresql.log_checkpoints=on", "--yes")
	enable := []string{"backup", "on", "--yes", "--full=sun,mon,tue,wed,thu,fri,sat", "file://" + clustertest.RepositoryDir(t), "--at"}
	c.MustRun(t, "n1", append(enable, clustertest.DistantBackupTime())...)
	limit(c, lab.SmallCloudDisk, "n1", "n2")
	awaitRest := func(t *testing.T) {
		clustertest.AwaitTrue(t, "the work on the replica to rest", func() bool { return hasStoppedProcess(t, c, "n2") })
	}
	c.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) {
		t.Log("a scheduled backup spreads its checkpoint, rests and finishes")
		clustertest.Must(t, c.Host("n2").EvictCache())
		jitter := time.Duration(c.AwaitHealthy(t).Backups.Next.Minute()) * time.Minute
		due := time.Now().Add(time.Minute).Truncate(time.Minute)
		c.MustRun(t, "n1", append(enable, due.Add(-jitter).Format("15:04"))...)
		clustertest.AwaitTrue(t, "a spread checkpoint", func() bool {
			return strings.Contains(c.MustRun(t, "n1", "logs", "postgres"), "checkpoint starting: force wait")
		})
		awaitRest(t)
		c.AwaitStatus(t, "n1", "the backup", func(s api.Status) bool { return !s.Backups.LastFull.Started.Before(due) })

		t.Log("a restore check finishes")
		t.Log(c.MustRun(t, "n1", "backup", "check", "--now"))

		t.Log("a daemon that dies leaves no process stopped")
		check := c.Host("n1").Command(t.Context(), bin, "backup", "check", "--now")
		clustertest.Must(t, check.Start())
		awaitRest(t)
		clustertest.Must(t, c.Kill("n2"))
		clustertest.AwaitTrue(t, "all processes to continue", func() bool { return !hasStoppedProcess(t, c, "n2") })
		_ = check.Wait() // it has lost its node
		limit(c, lab.DiskLimits{}, "n1", "n2")
		clustertest.Must(t, c.PowerOff("n2"))
		clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), "n2"))
		c.AwaitHealthy(t)
	})
}

func TestVerificationResumes(t *testing.T) {
	c := newCluster(t)
	loadPages(t, c, pacedMegabytes)
	hosts := []string{"n1", "n2"}
	// interrupt returns the time at which both nodes had saved a position, and the date that the verification gets.
	interrupt := func(t *testing.T, disturb func()) (saved, verified time.Time) {
		c.MustRun(t, "n1", "doctor", "--data")
		position := func(host string) string { return c.Host(host).Path("/var/lib/pgha/verification.json") }
		for _, host := range hosts {
			clustertest.Must(t, os.RemoveAll(position(host)))
		}
		limit(c, lab.SmallCloudDisk, hosts...)
		aged := time.Now()
		c.AgeVerification(t)
		for _, host := range hosts {
			clustertest.AwaitTrue(t, "a position on "+host, func() bool {
				_, err := os.Stat(position(host))
				return err == nil
			})
		}
		saved = time.Now()
		disturb()
		limit(c, lab.DiskLimits{}, hosts...)
		c.AwaitStatus(t, "n1", "the verification of both nodes", func(s api.Status) bool {
			return !slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool {
				if !slices.Contains(hosts, m.Name) {
					return false
				}
				verified = m.Data.Verified
				return verified.Before(aged)
			})
		})
		return saved, verified
	}
	c.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) {
		restartDaemon := func() {
			clustertest.Must(t, c.Kill("n2"))
			clustertest.Must(t, c.Run(t.Context(), "n2"))
		}
		if saved, verified := interrupt(t, restartDaemon); verified.After(saved) {
			t.Errorf("after a restart, the verification began again at %s", verified)
		}
		if saved, verified := interrupt(t, func() { c.MustRun(t, "n1", "switchover", "--yes") }); verified.After(saved) {
			t.Errorf("after a switchover, the verification began again at %s", verified)
		}
		if saved, verified := interrupt(t, func() { c.MustRun(t, "n1", "reinit", "n1", "--yes") }); verified.Before(saved) {
			t.Errorf("a new copy counts as verified at %s, before it existed", verified)
		}
	})
}
