//go:build full && extended

package slowdisk

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// suspendBackend stops a process of a node's PostgreSQL until resume is called or the test ends.
func suspendBackend(t *testing.T, c *clustertest.Cluster, node, condition string) (resume func()) {
	t.Helper()
	var pid int
	clustertest.AwaitTrue(t, "a process with "+condition, func() bool {
		pid, _ = strconv.Atoi(c.Query(t, node, "SELECT pid FROM pg_stat_activity WHERE "+condition, "--node", node))
		return pid != 0
	})
	clustertest.Must(t, c.Host(node).Kill(pid, syscall.SIGSTOP))
	resume = func() { _ = c.Host(node).Kill(pid, syscall.SIGCONT) } // it may have been killed
	t.Cleanup(resume)
	return resume
}

// endlessCheckpoint is a cluster whose primary's checkpointer loads no settings.
type endlessCheckpoint struct {
	*clustertest.Cluster
	primary, replica string
	end              func()
}

func beginEndlessCheckpoint(t *testing.T, c *clustertest.Cluster) endlessCheckpoint {
	t.Helper()
	primary := c.AwaitHealthy(t).Leader
	end := suspendBackend(t, c, primary, "wait_event IN ('CheckpointerMain', 'CheckpointWriteDelay')")
	return endlessCheckpoint{Cluster: c, primary: primary, replica: clustertest.OtherDataNode(primary), end: end}
}

// startCommit returns the table that a client creates, and a channel with that client's result.
func (c endlessCheckpoint) startCommit(t *testing.T) (table string, done chan error) {
	t.Helper()
	table, done = fmt.Sprint("commit_", c.NextID()), make(chan error, 1)
	conn, ctx := c.Session(t, c.primary, 5432), clustertest.Within(t, clustertest.Timeout)
	go func() {
		_, err := conn.Exec(ctx, "CREATE TABLE "+table+" AS SELECT 1")
		done <- err
	}()
	return table, done
}

func (c endlessCheckpoint) commit(t *testing.T) (table string) {
	t.Helper()
	table, done := c.startCommit(t)
	clustertest.Must(t, <-done)
	return table
}

func (c endlessCheckpoint) awaitStandbyNames(t *testing.T, want string) {
	t.Helper()
	clustertest.AwaitTrue(t, "synchronous_standby_names = "+want, func() bool {
		return c.Query(t, c.primary, "SHOW synchronous_standby_names") == want
	})
}

func TestCommitsDuringCheckpoint(t *testing.T) {
	c := newCluster(t)
	for _, scenario := range []struct {
		name string
		run  func(endlessCheckpoint, *testing.T)
	}{
		{"async", endlessCheckpoint.testAsync},
		{"replica restarted", endlessCheckpoint.testReplicaRestarted},
		{"strict", endlessCheckpoint.testStrict},
		{"replica falls out of sync before a switchover", endlessCheckpoint.testOutOfSyncBeforeSwitchover},
		{"replica stays out of sync before a switchover", endlessCheckpoint.testStaysOutOfSyncBeforeSwitchover},
		{"replica lost", endlessCheckpoint.testReplicaLost},
	} {
		c.Scenario(t, scenario.name, func(t *testing.T) { scenario.run(beginEndlessCheckpoint(t, c), t) })
	}
}

func (c endlessCheckpoint) testAsync(t *testing.T) {
	c.MustRun(t, c.primary, "config", "set", "--yes", "async=on")
	c.commit(t)
	c.end()
	c.awaitStandbyNames(t, "")
	c.MustRun(t, c.primary, "config", "set", "--yes", "async=off")
	c.awaitStandbyNames(t, c.replica)
}

func (c endlessCheckpoint) testReplicaRestarted(t *testing.T) {
	c.MustRun(t, c.primary, "maintenance", "enter", "--yes", c.replica)
	c.awaitStandbyNames(t, postgres.StandInSetting)
	c.MustRun(t, c.primary, "restart", "--yes", c.replica)
	c.commit(t)
	c.end()
	c.MustRun(t, c.primary, "maintenance", "leave", "--yes", c.replica)
}

func (c endlessCheckpoint) testStrict(t *testing.T) {
	c.MustRun(t, c.primary, "config", "set", "--yes", "strict=on")
	clustertest.Must(t, c.PowerOff(c.replica))
	_, done := c.startCommit(t)
	c.awaitStandbyNames(t, patroni.AbsentStandby)
	c.AwaitStatus(t, c.primary, "a long wait", func(s api.Status) bool { return len(done) > 0 || s.Conditions.Has(api.CodeCommitWait) })
	if len(done) > 0 {
		safety.LostCommits.Fatalf(t, "a commit has not waited in strict mode: %v", <-done)
	}
	c.MustRun(t, c.primary, "config", "set", "--yes", "strict=off")
	clustertest.Must(t, <-done)
	c.end()
	clustertest.Must(t, c.PowerOn(t.Context(), c.replica))
}

// stalledSwitchover is a command that waits for a replica which has fallen out of sync during the checkpoint.
type stalledSwitchover struct {
	*clustertest.Terminal
	table         string // committed without the replica
	resumeReplica func()
}

func (c endlessCheckpoint) stallSwitchover(t *testing.T) stalledSwitchover {
	t.Helper()
	s := stalledSwitchover{Terminal: c.Terminal(t, c.primary, "switchover", "--yes")}
	s.AwaitText(t, "writing a checkpoint on "+c.primary)
	s.resumeReplica = suspendBackend(t, c.Cluster, c.replica, "backend_type = 'walreceiver'")
	s.table = c.commit(t) // returns once the replica is no longer synchronous
	c.end()
	s.AwaitText(t, "waiting until "+c.replica+" is in sync")
	return s
}

func (c endlessCheckpoint) checkSwitchedOver(t *testing.T, table string) {
	t.Helper()
	if leader := c.AwaitHealthy(t).Leader; leader != c.replica {
		t.Errorf("the primary is %s, want %s", leader, c.replica)
	}
	c.CheckData(t, safety.LostCommits, c.replica, "TABLE "+table, "1")
}

func (c endlessCheckpoint) testOutOfSyncBeforeSwitchover(t *testing.T) {
	s := c.stallSwitchover(t)
	s.resumeReplica()
	s.AwaitExit(t)
	c.checkSwitchedOver(t, s.table)
}

func (c endlessCheckpoint) testStaysOutOfSyncBeforeSwitchover(t *testing.T) {
	s := c.stallSwitchover(t)
	s.AwaitText(t, c.replica+" cannot take over", "repeat")
	t.Log(s.Screen())
	s.resumeReplica()
	if leader := c.AwaitHealthy(t).Leader; leader != c.primary {
		t.Fatalf("the primary is %s after a refusal, want %s", leader, c.primary)
	}
	c.MustRun(t, c.primary, "switchover", "--yes")
	c.checkSwitchedOver(t, s.table)
}

func (c endlessCheckpoint) testReplicaLost(t *testing.T) {
	etcd := c.EtcdClient(t, c.primary)
	syncKey := patroni.Prefix(c.AwaitHealthy(t).Cluster) + patroni.KeySync
	clustertest.Must(t, c.PowerOff(c.replica))
	table := c.commit(t)
	stored, err := etcd.Get(t.Context(), syncKey)
	clustertest.Must(t, err)
	if value := string(stored.Kvs[0].Value); strings.Contains(value, c.replica) {
		safety.LostCommits.Fatalf(t, "a commit was released while the sync key is %s", value)
	}
	c.AwaitStatus(t, c.primary, "commits on one node", func(s api.Status) bool { return s.Promise.AtRisk })

	isPatroni := func(p lab.Proc) bool { return strings.Contains(strings.Join(p.Cmdline, " "), "patroni.yml") }
	patronis, err := c.Host(c.primary).SignalAll(isPatroni, syscall.SIGKILL)
	if err != nil || patronis == 0 {
		t.Fatalf("killed %d processes of Patroni: %v", patronis, err)
	}
	c.commit(t)
	clustertest.Must(t, c.PowerOn(t.Context(), c.replica))
	c.awaitStandbyNames(t, c.replica)
	c.end()
	c.AwaitHealthy(t)
	clustertest.Must(t, c.PowerOff(c.primary))
	c.AwaitStatus(t, c.replica, "a failover", func(s api.Status) bool { return s.Leader == c.replica })
	c.CheckData(t, safety.LostCommits, c.replica, "TABLE "+table, "1")
	clustertest.Must(t, c.PowerOn(t.Context(), c.primary))
}

func TestSwitchoverWithLongCheckpoints(t *testing.T) {
	const megabytes = 90
	c := newCluster(t)
	loadPages(t, c, megabytes)
	dirtyPages(t, c, megabytes)
	sum := sumOfPages(t, c, "n1")
	if plan := c.MustRun(t, "n2", "switchover", "--dry-run"); !strings.Contains(plan, "changed pages") {
		t.Errorf("the plan does not mention the checkpoints:\n%s", plan)
	}
	limit(c, lab.DiskLimits{IOPS: 150}, "n1", "n2") // over a minute for each node
	c.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) {
		out, err := c.Host("n1").Command(clustertest.Within(t, 15*time.Minute), bin, "switchover").CombinedOutput()
		t.Logf("%s", out)
		if err != nil || strings.Contains(string(out), "continuing without") {
			t.Fatalf("the switchover has not waited for its checkpoints: %v", err)
		}
	})
	for _, node := range []string{"n1", "n2"} {
		c.CheckData(t, safety.LostCommits, node, testbed.SumOfPages, sum, "--node", node)
	}
}

// recycleScript adds sparse stand-ins for the 800 segments after $2 to the data directory $1.
const recycleScript = `cd "$1/pg_wal" && for i in $(seq 3 802); do
	n=$((0x${2:16} + i)); printf '%s%08X%08X\n' "${2:0:8}" $((n / 256)) $((n % 256))
done | xargs truncate --size=16M`

// In asynchronous mode the old primary is eligible, so a promotion without progress is abandoned.
func TestSlowAndStuckPromotion(t *testing.T) {
	c := newCluster(t)
	c.MustRun(t, "n1", "config", "set", "--yes", "async=on")
	c.AwaitHealthy(t)
	dataDir, segment := c.Query(t, "n1", "SHOW data_directory"), c.Query(t, "n1", "SELECT pg_walfile_name(pg_current_wal_lsn())")
	_, err := c.Host("n2").RunAs(t.Context(), "postgres", "bash", "-c", recycleScript, "bash", dataDir, segment)
	clustertest.Must(t, err)
	const startTime = "SELECT pg_postmaster_start_time()"
	started := c.Query(t, "n2", startTime, "--node", "n2")
	limit(c, lab.DiskLimits{IOPS: 500, Latency: 15 * time.Millisecond}, "n2")
	t.Log(c.MustRun(t, "n1", "switchover"))
	if c.AwaitHealthy(t).Leader != "n2" || c.Query(t, "n2", startTime) != started {
		t.Fatal("the slow promotion was interrupted")
	}

	limit(c, lab.DiskLimits{}, "n2")
	suspendBackend(t, c, "n1", "backend_type = 'startup' AND wait_event = 'RecoveryWalStream'")
	c.MustFail(t, "n2", []string{"switchover"})
	c.AwaitStatus(t, "n2", "the return of the old primary", func(s api.Status) bool { return s.Leader == "n2" })
	c.ExecAsApp(t, "n2", "app", "CREATE TABLE resumed ()")
}
