//go:build full && extended

package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// TestThreeVariants adds to TestThree the slow scenarios whose subjects other suites cover too.
func TestThreeVariants(t *testing.T) {
	c := &threeNodeCluster{Cluster: clustertest.NewEmpty(t, bin)}
	c.Setup(t, c.create)
	c.scenario(t, "profile changed under load", c.testProfileChange)
	c.scenario(t, "pgha killed", c.testDaemonsKilled)
	c.scenario(t, "leader powered off", c.testPrimaryLoss)
	c.scenario(t, "rewind from an idle primary", c.testRewindFromIdlePrimary)
}

// testDaemonsKilled checks that managed processes outlive the daemon and are adopted by the next one, without affecting clients.
func (c *threeNodeCluster) testDaemonsKilled(t *testing.T) {
	// On a busy machine pgha may restart too slowly for the fast profile's write lease, which would correctly cause a failover.
	c.awaitHAProxyReload(t, func() { c.setProfile(t, "wide", 15*time.Second, 10, "20s") })
	before := c.state(t)
	replica := replicaOf(api.Status{Leader: before.leader})
	viaPrimary, viaReplica := c.startWriter(t, before.leader), c.startWriter(t, replica)
	commit := c.beginTransaction(t, before.leader)
	for _, h := range []string{before.leader, replica, "witness"} {
		if err := c.Kill(h); err != nil {
			t.Fatal(err)
		}
		c.AwaitCommit(t, viaPrimary)
		c.AwaitCommit(t, viaReplica)
		if err := c.Run(t.Context(), h); err != nil {
			t.Fatal(err)
		}
		if h != "witness" {
			for name, pid := range map[string]int{"patroni": before.pids[h].Patroni, "haproxy": before.pids[h].HAProxy} {
				k := c.awaitChild(t, h, name, "to be adopted", func(k api.ChildReport) bool { return k.Adopted })
				if k.PID != pid || k.Restarts != 0 {
					t.Errorf("%s of %s was not adopted but is %+v; it had pid %d", name, h, k, pid)
				}
			}
		}
		current := c.checkNoFailover(t, before)
		for _, d := range []string{"n1", "n2"} {
			if !samePIDs(current.pids[d], before.pids[d]) {
				t.Errorf("after pgha was killed on %s, on %s runs %+v, before %+v", h, d, current.pids[d], before.pids[d])
			}
		}
	}
	commit()
	c.RequireNoClientErrors(t, viaPrimary)
	c.RequireNoClientErrors(t, viaReplica)
	c.stopAndCheckWrites(t) // also closes the sessions
	c.awaitHAProxyReload(t, func() { c.setProfile(t, "fast", 2300*time.Millisecond, 5, "5s") })
}

// testPrimaryLoss checks that the replica takes over and the old primary returns as its replica.
func (c *threeNodeCluster) testPrimaryLoss(t *testing.T) {
	before := c.state(t)
	next := replicaOf(api.Status{Leader: before.leader})
	r := c.startRecorder(t)
	w := c.startWriter(t, before.leader, next)
	idle, err := c.connect(t, next, 5432, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.PowerOff(before.leader); err != nil {
		t.Fatal(err)
	}
	c.AwaitStatus(t, "witness", next+" to become the primary", func(s api.Status) bool { return s.Leader == next })
	c.AwaitCommit(t, w)
	if _, err := idle.Exec(timeoutCtx(t, stepTimeout), "SELECT 1"); err == nil ||
		t.Context().Err() != nil || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a session to the lost primary has not ended: %v", err)
	}
	s := c.AwaitStatus(t, next, "a degraded cluster", func(s api.Status) bool { return s.Health == api.Degraded && s.Leader == next })
	if m := mustFindMember(t, s, next); m.Timeline != before.timeline+1 || s.Survives || s.Promise.Holds {
		t.Errorf("%s took over on timeline %d after %d; %s", next, m.Timeline, before.timeline, s.Verdict)
	}
	if err := c.PowerOn(t.Context(), before.leader); err != nil {
		t.Fatal(err)
	}
	s = c.AwaitHealthy(t)
	for _, h := range []string{"n1", "n2"} {
		if m := mustFindMember(t, s, h); m.Timeline != before.timeline+1 || (m.Postgres == "primary") != (h == next) {
			t.Errorf("after the return: %s is %+v", h, m)
		}
	}
	c.AwaitCommit(t, w)
	// Writes must also work through the returned node.
	c.AwaitCommit(t, c.startWriter(t, before.leader))
	want := []primaryTerm{{before.leader, before.timeline}, {next, before.timeline + 1}}
	if got := r.finish(t, want[1]); !slices.Equal(got, want) {
		t.Errorf("rows were taken by %v, want %v", got, want)
	}
}

// testProfileChange checks that all nodes apply a new timing profile without affecting clients.
func (c *threeNodeCluster) testProfileChange(t *testing.T) {
	before := c.state(t)
	viaPrimary, viaReplica := c.startWriter(t, before.leader), c.startWriter(t, replicaOf(api.Status{Leader: before.leader}))
	commit := c.beginTransaction(t, "n1")
	if _, err := c.Pgha(t.Context(), "n1", "config", "set", "profile=slow"); err == nil ||
		!strings.Contains(err.Error(), "use one of fast, instant, steady, wide") {
		t.Errorf("an unknown profile: %v", err)
	}
	for _, p := range []struct {
		name             string
		lease            time.Duration
		loopWait         int
		walSenderTimeout string
	}{
		{"wide", 15 * time.Second, 10, "20s"},
		{"steady", 6 * time.Second, 5, "10s"},
		{"fast", 2300 * time.Millisecond, 5, "5s"},
	} {
		c.setProfile(t, p.name, p.lease, p.loopWait, p.walSenderTimeout)
		c.AwaitCommit(t, viaPrimary)
		c.AwaitCommit(t, viaReplica)
	}
	after := c.checkNoFailover(t, before)
	for _, h := range []string{"n1", "n2"} {
		if after.pids[h].Postmaster != before.pids[h].Postmaster || after.pids[h].Patroni != before.pids[h].Patroni {
			t.Errorf("on %s something was restarted: %+v, before %+v", h, after.pids[h], before.pids[h])
		}
	}
	commit()
	c.RequireNoClientErrors(t, viaPrimary)
	c.RequireNoClientErrors(t, viaReplica)
	logOutage(t, "profiles changed", viaPrimary)
}

// awaitHAProxyReload calls change and waits until HAProxy on both data nodes has reloaded and its old workers have exited.
func (c *threeNodeCluster) awaitHAProxyReload(t *testing.T, change func()) {
	t.Helper()
	before := map[string][]int{"n1": c.pids(t, "n1").Workers, "n2": c.pids(t, "n2").Workers}
	change()
	err := testbed.Until(timeoutCtx(t, stepTimeout), "HAProxy to be reloaded", func() error {
		for h, old := range before {
			if current := c.pids(t, h).Workers; len(current) != 1 || slices.Contains(old, current[0]) {
				return fmt.Errorf("on %s it has the workers %v, and had %v", h, current, old)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// setProfile sets the timing profile and waits until it takes effect.
func (c *threeNodeCluster) setProfile(t *testing.T, name string, lease time.Duration, loopWait int, walSenderTimeout string) {
	t.Helper()
	if _, err := c.Pgha(t.Context(), "n2", "config", "set", "profile="+name); err != nil {
		t.Fatal(err)
	}
	if out, err := c.Pgha(t.Context(), "n1", "config", "get", "profile"); err != nil || strings.TrimSpace(out) != name {
		t.Errorf("config get: %q, %v, want %q", out, err, name)
	}
	err := testbed.Until(timeoutCtx(t, stepTimeout), "profile "+name+" everywhere",
		func() error { return c.checkProfile(t.Context(), name, lease, loopWait, walSenderTimeout) })
	if err != nil {
		t.Fatal(err)
	}
}

func (c *threeNodeCluster) checkProfile(
	ctx context.Context, name string, lease time.Duration, loopWait int, walSenderTimeout string,
) error {
	s, err := c.Status(ctx, "n1")
	if err != nil {
		return err
	}
	if s.Gate == nil || s.Gate.Promise != lease {
		return fmt.Errorf("the gate is %+v, want a promise of %s", s.Gate, lease)
	}
	for _, h := range []string{"n1", "n2"} {
		out, err := c.Pgha(ctx, h, "psql", "-X", "-A", "-t", "-c",
			"SELECT setting || unit FROM pg_settings WHERE name = 'wal_sender_timeout'")
		if err != nil {
			return err
		}
		if got, err := time.ParseDuration(strings.TrimSpace(out)); err != nil || got.String() != walSenderTimeout {
			return fmt.Errorf("wal_sender_timeout on %s is %q, want %s", h, out, walSenderTimeout)
		}
	}
	out, err := c.Host("n1").Run(ctx, "patronictl", "-c", "/var/lib/pgha/patroni/patroni.yml", "show-config") // cluster-wide
	if err == nil && !strings.Contains("\n"+out, fmt.Sprintf("\nloop_wait: %d\n", loopWait)) {
		err = fmt.Errorf("Patroni has %s", out)
	}
	return err
}

// testRewindFromIdlePrimary rewinds a former primary while the new one's WAL ends with an empty segment, and no client writes.
func (c *threeNodeCluster) testRewindFromIdlePrimary(t *testing.T) {
	old := c.AwaitHealthy(t).Leader
	next := clustertest.OtherDataNode(old)
	clustertest.Must(t, c.PowerOff(old))
	c.AwaitStatus(t, next, "a failover to "+next, func(s api.Status) bool { return s.Leader == next })
	clustertest.AwaitTrue(t, next+" to be promoted", func() bool {
		return c.Query(t, next, "SELECT pg_is_in_recovery()", "--node", next) == "f"
	})
	// The background writer adds a record after pg_switch_wal(), though not after the switch of archive_timeout.
	signalWriter := func(signal syscall.Signal) {
		isWriter := func(p lab.Proc) bool { return strings.Contains(strings.Join(p.Cmdline, " "), "background writer") }
		count, err := c.Host(next).SignalAll(isWriter, signal)
		if err != nil || count != 1 {
			t.Fatalf("signal the background writer: %d processes, %v", count, err)
		}
	}
	c.Query(t, next, "CHECKPOINT")
	signalWriter(syscall.SIGSTOP)
	defer signalWriter(syscall.SIGCONT)
	clustertest.AwaitTrue(t, next+" to be idle after a segment switch", func() bool {
		c.Query(t, next, "SELECT pg_switch_wal()") // does nothing on an empty segment
		return c.Query(t, next, "SELECT max(modification) < now() - interval '10 s' FROM pg_ls_waldir()") == "t"
	})
	clustertest.Must(t, c.PowerOn(timeoutCtx(t, stepTimeout), old))
	c.AwaitHealthy(t)
}
