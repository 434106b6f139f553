//go:build full

package bootstrap

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// logOutage logs the longest time that w went without a commit.
func logOutage(t *testing.T, desc string, w *testbed.Writer) {
	t.Helper()
	longest, _, _ := testbed.LongestOutage(w.Writes())
	t.Logf("%s: the longest gap was %s, with %d errors", desc, longest.Round(time.Millisecond), len(testbed.Failed(w.Writes())))
}

// awaitLog waits until text appears in the host's log after logOffset bytes.
func (c *threeNodeCluster) awaitLog(t *testing.T, host, text string, logOffset int) {
	t.Helper()
	err := testbed.Until(timeoutCtx(t, stepTimeout), fmt.Sprintf("%s to say %q", host, text), func() error {
		if c.logContains(t, host, text, logOffset) {
			return nil
		}
		return fmt.Errorf("it has not")
	})
	if err != nil {
		t.Fatal(err)
	}
}

func (c *threeNodeCluster) logContains(t *testing.T, host, text string, logOffset int) bool {
	t.Helper()
	all := c.readLog(t, host)
	return strings.Contains(all[min(logOffset, len(all)):], text)
}

func (c *threeNodeCluster) readLog(t *testing.T, host string) string {
	t.Helper()
	data, err := os.ReadFile(c.Host(host).Path("/var/log/pgha/pgha.log"))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func isPostgres(p lab.Proc) bool { return p.Comm == "postgres" }

// signalAll signals the matching processes and fails if there are none.
func (c *threeNodeCluster) signalAll(t *testing.T, host string, sig syscall.Signal, match func(lab.Proc) bool) {
	t.Helper()
	if n, err := c.Host(host).SignalAll(match, sig); err != nil || n == 0 {
		t.Fatalf("signal %d processes on %s: %v", n, host, err)
	}
}

// testPostgresCrash checks that a crash causes a failover when the standby is up to date.
func (c *threeNodeCluster) testPostgresCrash(t *testing.T) {
	before := c.state(t)
	next := replicaOf(api.Status{Leader: before.leader})
	w := c.startWriter(t, next)
	if err := c.Host(before.leader).Kill(before.pids[before.leader].Postmaster, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	c.AwaitStatus(t, "witness", next+" to lead", func(s api.Status) bool { return s.Leader == next })
	c.AwaitCommit(t, w)
	s := c.AwaitHealthy(t)
	logOutage(t, "PostgreSQL crashed", w)
	if s.Leader != next {
		t.Errorf("the primary is %s, want %s", s.Leader, next)
	}
}

// testPostgresHang checks that a hung primary is replaced and then becomes a replica automatically.
func (c *threeNodeCluster) testPostgresHang(t *testing.T) {
	before := c.state(t)
	next := replicaOf(api.Status{Leader: before.leader})
	w := c.startWriter(t, next)
	logOffset := len(c.readLog(t, before.leader))
	c.signalAll(t, before.leader, syscall.SIGSTOP, isPostgres)
	c.AwaitStatus(t, "witness", next+" to lead", func(s api.Status) bool { return s.Leader == next })
	c.AwaitCommit(t, w)
	logOutage(t, "PostgreSQL hung", w)
	c.awaitLog(t, before.leader, "killing PostgreSQL", logOffset)
	s := c.AwaitHealthy(t)
	if m := mustFindMember(t, s, before.leader); s.Leader != next || m.Postgres != "replica" || !m.Sync {
		t.Errorf("%s has not become a replica of %s: %+v", before.leader, next, m)
	}
}

// fillDisk fills the host's PostgreSQL volume except for freeBytes. The returned function frees the space.
func (c *threeNodeCluster) fillDisk(t *testing.T, host string, freeBytes int) (release func()) {
	t.Helper()
	const dir = "/var/lib/pgha/postgres"
	script := fmt.Sprintf(`cd %s; free=$(df --output=avail -B1 . | tail -1); fallocate -l $((free - %d)) ballast`, dir, max(freeBytes, 16<<20))
	if freeBytes == 0 { // also fill the margin left for the file system
		script += "; cat /dev/zero >> ballast; true"
	}
	if _, err := c.Host(host).Run(t.Context(), "sh", "-c", script); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(filepath.Join(c.Host(host).Path(dir), "ballast")); err != nil {
			t.Fatal(err)
		}
	}
}

// testDiskNearlyFull checks that the primary moves, once, to the node with free space.
func (c *threeNodeCluster) testDiskNearlyFull(t *testing.T) {
	before := c.state(t)
	next := replicaOf(api.Status{Leader: before.leader})
	w := c.startWriter(t, next)
	release := c.fillDisk(t, before.leader, 56<<20)
	c.AwaitStatus(t, "witness", next+" to lead", func(s api.Status) bool {
		return s.Leader == next &&
			slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == before.leader && m.Postgres == "replica" })
	})
	c.AwaitCommit(t, w)
	logOutage(t, "disk filling up", w)
	release()
	if s := c.AwaitHealthy(t); s.Leader != next {
		t.Errorf("the primary is %s, want %s", s.Leader, next)
	}
}

// testPrimaryDiskFull fills the primary's disk while no replica can take over. PostgreSQL must not enter a restart loop. The node
// must report the problem and resume automatically once space is freed.
func (c *threeNodeCluster) testPrimaryDiskFull(t *testing.T) {
	before := c.state(t)
	other := replicaOf(api.Status{Leader: before.leader})
	w := c.startWriter(t, before.leader)
	if err := c.PowerOff(other); err != nil {
		t.Fatal(err)
	}
	c.AwaitCommit(t, w)
	release := c.fillDisk(t, before.leader, 0)
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { // generate WAL
		for ctx.Err() == nil {
			_, err := c.Pgha(ctx, before.leader, "psql", "-X", "-q", "-c",
				"SELECT pg_logical_emit_message(true, 'fill', repeat('x', 1000000)) FROM generate_series(1, 40)")
			if err != nil { // the disk is full or PostgreSQL is starting
				select {
				case <-ctx.Done():
				case <-time.After(time.Second):
				}
			}
		}
	})
	c.AwaitStatus(t, "witness", before.leader+" to say that its disk is full", func(s api.Status) bool {
		return s.Conditions.On(before.leader).Has(api.CodeDiskFull)
	})
	stop()
	wg.Wait()
	release()
	c.AwaitCommit(t, w)
	if err := c.PowerOn(t.Context(), other); err != nil {
		t.Fatal(err)
	}
	if s := c.AwaitHealthy(t); s.Leader != before.leader {
		t.Errorf("the primary is %s, was %s", s.Leader, before.leader)
	}
}

// testReplicaDiskFull checks that reinit can delete the data that fills a replica's disk, even though pgha is holding Patroni back.
func (c *threeNodeCluster) testReplicaDiskFull(t *testing.T) {
	before := c.state(t)
	replica := replicaOf(api.Status{Leader: before.leader})
	w := c.startWriter(t, before.leader)
	c.fillDisk(t, replica, 0)
	if _, err := c.Host(replica).Run(t.Context(), "mv", "/var/lib/pgha/postgres/ballast", clustertest.DataDir+"/"); err != nil {
		t.Fatal(err)
	}
	// PostgreSQL may already have exited for lack of space.
	if err := c.Host(replica).Kill(before.pids[replica].Postmaster, syscall.SIGKILL); err != nil &&
		!strings.Contains(err.Error(), "no such process") {
		t.Fatal(err)
	}
	c.AwaitStatus(t, "witness", replica+" to say that its disk is full", func(s api.Status) bool {
		return s.Conditions.On(replica).Has(api.CodeDiskFull)
	})
	if _, err := c.Pgha(timeoutCtx(t, stepTimeout), before.leader, "reinit", "--yes", "--discard", replica); err != nil {
		t.Fatal(err)
	}
	c.AwaitCommit(t, w)
	if s := c.AwaitHealthy(t); s.Leader != before.leader {
		t.Errorf("the primary is %s, was %s", s.Leader, before.leader)
	}
}
