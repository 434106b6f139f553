//go:build full && extended

package backups

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/safety"
)

// TestFailoverDuringSegmentSwitch loses the primary while it sends the padding of a segment. The new primary then has all records of that
// segment, but its file ends with pages of an older one, and PostgreSQL has not queued it.
func TestFailoverDuringSegmentSwitch(t *testing.T) {
	c := clustertest.New(t, bin, clustertest.TolerantProfile)
	c.MustRun(t, "n1", "config", "set", "--yes", "postgresql.wal_keep_size=16MB")
	c.Query(t, "n1", "CREATE TABLE steps (name text)")
	c.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime())
	c.AwaitRestorable(t, "n1")

	t.Run("the local repositories have the old primary's version", func(t *testing.T) { testArchivedSegment(t, c, "local") })
	t.Run("only the old primary's repository has its version", func(t *testing.T) { testSegmentInOneRepository(t, c) })
	t.Run("a restore point outlasts the loss of the replica", func(t *testing.T) { testPointAfterLostReplica(t, c) })
	c.EnableBackups(t)
	t.Run("the external repository has the old primary's version", func(t *testing.T) { testArchivedSegment(t, c, "external") })
	t.Run("the old primary has not archived the segment", func(t *testing.T) { testUnarchivedSegment(t, c) })
}

func testArchivedSegment(t *testing.T, c *clustertest.Cluster, step string) {
	old := c.AwaitHealthy(t).Leader
	next := clustertest.OtherDataNode(old)
	awaitRecycledSegment(t, c, old)
	segment := switchIncompletely(t, c, old, step)
	clustertest.AwaitTrue(t, old+" to archive "+segment, func() bool { return hasMark(t, c, old, segment+".done") })
	clustertest.Must(t, c.PowerOff(old))
	awaitPromotionAndHeal(t, c, next)
	clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), old))

	// PostgreSQL queues the segment when a checkpoint wants to delete it, at the latest.
	clustertest.AwaitTrue(t, "the repository to refuse "+segment, func() bool {
		c.Query(t, next, "SELECT pg_switch_wal()")
		c.Query(t, next, "CHECKPOINT")
		return c.Query(t, next, "SELECT last_failed_wal FROM pg_stat_archiver") == segment
	})
	c.MustRun(t, next, "backup", "point", step)
	c.AwaitHealthy(t)
	checkLatestRestoreHas(t, c, next, step)
	c.MustRun(t, next, "restore", "drop")
}

func testSegmentInOneRepository(t *testing.T, c *clustertest.Cluster) {
	old := c.AwaitHealthy(t).Leader
	next := clustertest.OtherDataNode(old)
	awaitRecycledSegment(t, c, old)
	segment := switchIncompletely(t, c, old, "one")
	clustertest.AwaitTrue(t, old+" to archive "+segment, func() bool { return hasMark(t, c, old, segment+".done") })
	// This is the state after a crash between the two copies. The old primary's daemon stays up, so its repository still receives WAL.
	want := findLocalCopy(t, c, next, segment, "-printf", "%f", "-delete")
	isPostmaster := func(p lab.Proc) bool { return len(p.Cmdline) > 1 && strings.HasSuffix(p.Cmdline[0], "/bin/postgres") }
	_, err := c.Host(old).SignalAll(isPostmaster, syscall.SIGKILL)
	clustertest.Must(t, err)
	awaitPromotionAndHeal(t, c, next)

	clustertest.AwaitTrue(t, next+" to archive "+segment, func() bool { return hasMark(t, c, next, segment+".done") })
	if got := findLocalCopy(t, c, next, segment, "-printf", "%f"); want == "" || got != want {
		t.Errorf("the repository of %s has %q, want %q", next, got, want)
	}
	c.AwaitHealthy(t)
}

// findLocalCopy runs the actions of find on a segment in a host's local repository. The file's name has its checksum.
func findLocalCopy(t *testing.T, c *clustertest.Cluster, host, segment string, actions ...string) string {
	args := append([]string{"/var/lib/pgha/backup/repo", "-name", segment + "-*"}, actions...)
	out, err := c.Host(host).Run(clustertest.Within(t, clustertest.Timeout), "find", args...)
	clustertest.Must(t, err)
	return out
}

func testUnarchivedSegment(t *testing.T, c *clustertest.Cluster) {
	const step = "unarchived"
	old := c.AwaitHealthy(t).Leader
	next := clustertest.OtherDataNode(old)
	awaitRecycledSegment(t, c, old)
	stopArchiver(t, c, old)
	segment := switchIncompletely(t, c, old, step)
	clustertest.Must(t, c.PowerOff(old))
	awaitPromotionAndHeal(t, c, next)
	clustertest.AwaitTrue(t, next+" to archive "+segment, func() bool { return hasMark(t, c, next, segment+".done") })
	checkLatestRestoreHas(t, c, next, step)

	// The repository refuses the old primary's version, which must keep it neither from rejoining nor from archiving later.
	clustertest.Must(t, c.PowerOn(clustertest.Within(t, clustertest.Timeout), old))
	c.AwaitHealthy(t)
	c.MustRun(t, next, "restore", "drop")
	c.MustRun(t, next, "switchover", "--yes")
	c.MustRun(t, old, "backup", "point", step)
	c.AwaitHealthy(t)
}

// awaitRecycledSegment writes WAL until the replica receives it into a file that has the pages of an older segment.
func awaitRecycledSegment(t *testing.T, c *clustertest.Cluster, primary string) {
	replica := clustertest.OtherDataNode(primary)
	clustertest.AwaitTrue(t, replica+" to receive WAL into a recycled file", func() bool {
		c.Query(t, primary, "SELECT pg_logical_emit_message(true, 'test', repeat('x', 16 << 20))")
		c.Query(t, primary, "CHECKPOINT")
		c.Query(t, primary, "CHECKPOINT", "--node", replica)
		c.Query(t, primary, "SELECT pg_switch_wal()")
		c.Query(t, primary, "INSERT INTO steps VALUES ('filler')")
		segment := c.Query(t, primary, "SELECT pg_walfile_name(pg_current_wal_lsn())")
		const endsWithOldPage = `SELECT pg_read_binary_file('pg_wal/%s', (16 << 20) - 8192, 2, true) <> '\x0000'`
		return c.Query(t, primary, fmt.Sprintf(endsWithOldPage, segment), "--node", replica) == "t"
	})
}

// switchIncompletely commits a step and ends the segment, whose name it returns. The replica receives the switch record, but only the
// first megabyte of the padding.
func switchIncompletely(t *testing.T, c *clustertest.Cluster, primary, step string) string {
	replica := clustertest.OtherDataNode(primary)
	c.Query(t, primary, fmt.Sprintf("INSERT INTO steps VALUES ('%s')", step))
	port := c.Query(t, primary, "SHOW port")
	runNft(t, c, replica, "add table inet cut; add chain inet cut input { type filter hook input priority -300; }; "+
		"add rule inet cut input iifname != lo tcp sport "+port+" quota over 1 mbytes counter drop")
	segment := c.Query(t, primary, "SELECT pg_walfile_name(pg_switch_wal() - 1)")
	clustertest.AwaitTrue(t, "the padding to be cut off", func() bool {
		return !strings.Contains(runNft(t, c, replica, "list table inet cut"), "packets 0 ")
	})
	return segment
}

func awaitPromotionAndHeal(t *testing.T, c *clustertest.Cluster, next string) {
	c.AwaitStatus(t, next, "a failover to "+next, func(s api.Status) bool { return s.Leader == next })
	clustertest.AwaitTrue(t, next+" to be promoted", func() bool {
		return c.Query(t, next, "SELECT pg_is_in_recovery()", "--node", next) == "f"
	})
	runNft(t, c, next, "delete table inet cut")
}

func runNft(t *testing.T, c *clustertest.Cluster, host, script string) string {
	out, err := c.Host(host).Run(clustertest.Within(t, clustertest.Timeout), "nft", script)
	clustertest.Must(t, err)
	return out
}

func hasMark(t *testing.T, c *clustertest.Cluster, host, name string) bool {
	return c.Query(t, host, fmt.Sprintf("SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name = '%s'", name), "--node", host) == "1"
}

// checkLatestRestoreHas commits the step a second time, and expects both commits in a side instance, which it leaves running.
func checkLatestRestoreHas(t *testing.T, c *clustertest.Cluster, primary, step string) {
	c.Query(t, primary, fmt.Sprintf("INSERT INTO steps VALUES ('%s')", step))
	var side api.Beside
	clustertest.Decode(t, c.MustRun(t, primary, "restore", "--to", "latest", "--beside", "--json"), &side)
	c.CheckData(t, safety.WrongRestoredData, side.Node, fmt.Sprintf("SELECT count(*) FROM steps WHERE name = '%s'", step), "2", "--beside")
}
