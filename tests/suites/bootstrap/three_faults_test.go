//go:build full

package bootstrap

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// testReplicaLoss powers off the replica. The primary must keep serving and report that commits are not synchronously replicated.
// The cluster must be healthy once the host returns.
func (c *threeNodeCluster) testReplicaLoss(t *testing.T) {
	before := c.state(t)
	lost := replicaOf(api.Status{Leader: before.leader})
	w := c.startWriter(t, before.leader)
	logOffset := len(c.readLog(t, before.leader))
	if err := c.PowerOff(lost); err != nil {
		t.Fatal(err)
	}
	c.AwaitCommit(t, w)
	logOutage(t, "standby lost", w)
	c.awaitLog(t, before.leader, "a synchronous replica is lost", logOffset) // before PostgreSQL's own timeout
	for _, h := range []string{before.leader, "witness"} {
		c.AwaitStatus(t, h, "the loss of "+lost+" to be told", func(s api.Status) bool { // the wording differs while another node is slow
			return s.Health == api.Degraded && s.Leader == before.leader &&
				!mustFindMember(t, s, lost).Reachable && !s.Promise.Holds && !s.Survives &&
				s.Conditions.On(before.leader).Has(api.CodeNodeLossUncovered) && s.Conditions.On(lost).Has(api.CodeMemberUnreachable)
		})
		testEnv{t, c.Bed}.awaitStatusOutput(h, int(api.Degraded))
	}
	// HAProxy notices the loss by its own checks.
	err := testbed.Until(timeoutCtx(t, stepTimeout), "the read-only port to lead to the primary, without a replica", func() error {
		conn, err := c.connect(t, before.leader, 5433, nil)
		if err == nil {
			err = conn.Ping(t.Context())
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	if current := c.pids(t, before.leader); current.Postmaster != before.pids[before.leader].Postmaster {
		t.Error("the primary's PostgreSQL was restarted")
	}
	c.checkCrashWithoutStandby(t, before)
	if err := c.PowerOn(t.Context(), lost); err != nil {
		t.Fatal(err)
	}
	s := c.AwaitHealthy(t)
	if m := mustFindMember(t, s, lost); s.Leader != before.leader || !m.Sync || m.Postgres != "replica" {
		t.Errorf("%s has not returned as synchronous replica of %s: %+v", lost, before.leader, m)
	}
	c.AwaitCommit(t, w)
}

// checkCrashWithoutStandby checks that a crashed primary without a standby restarts in place.
func (c *threeNodeCluster) checkCrashWithoutStandby(t *testing.T, before clusterState) {
	t.Helper()
	w := c.startWriter(t, before.leader)
	old, logOffset := before.pids[before.leader].Postmaster, len(c.readLog(t, before.leader))
	if err := c.Host(before.leader).Kill(old, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	c.AwaitStatus(t, before.leader, "PostgreSQL to be started again", func(s api.Status) bool {
		return s.Leader == before.leader && s.Gate != nil && s.Gate.Open && s.Gate.Owner == before.leader
	})
	c.AwaitCommit(t, w)
	logOutage(t, "PostgreSQL crashed, no replica", w)
	// Patroni must keep running, unless a busy machine slows it so much that the gate correctly restarts it.
	current := c.pids(t, before.leader)
	promotionTimedOut := c.logContains(t, before.leader, "PostgreSQL has not been promoted within", logOffset)
	if current.Postmaster == old || current.Patroni != before.pids[before.leader].Patroni && !promotionTimedOut {
		t.Errorf("on %s runs %+v, before %+v", before.leader, current, before.pids[before.leader])
	}
}

// testWitnessLoss checks that losing the witness does not affect clients.
func (c *threeNodeCluster) testWitnessLoss(t *testing.T) {
	before := c.state(t)
	w := c.startWriter(t, before.leader)
	viaReplica := c.startWriter(t, replicaOf(api.Status{Leader: before.leader}))
	if err := c.PowerOff("witness"); err != nil {
		t.Fatal(err)
	}
	for _, h := range []string{"n1", "n2"} {
		c.AwaitStatus(t, h, "the loss of the witness to be told", func(s api.Status) bool {
			return s.Health == api.Degraded && s.Leader == before.leader &&
				!mustFindMember(t, s, "witness").Reachable && s.Promise.Holds && !s.Survives &&
				s.Conditions.On("witness").Has(api.CodeMemberUnreachable)
		})
	}
	c.RequireNoClientErrors(t, w)
	c.RequireNoClientErrors(t, viaReplica)
	if err := c.PowerOn(t.Context(), "witness"); err != nil {
		t.Fatal(err)
	}
	c.checkNoFailover(t, before)
	c.RequireNoClientErrors(t, w)
	c.RequireNoClientErrors(t, viaReplica)
}

// testHAProxyKilled checks that a killed HAProxy is restarted, and no other process is.
func (c *threeNodeCluster) testHAProxyKilled(t *testing.T) {
	before := c.state(t)
	victim := replicaOf(api.Status{Leader: before.leader})
	w := c.startWriter(t, victim)
	other := c.startWriter(t, before.leader)
	for _, pid := range append(before.pids[victim].Workers, before.pids[victim].HAProxy) {
		// Killing the master also terminates its worker, and vice versa.
		if err := c.Host(victim).Kill(pid, syscall.SIGKILL); err != nil && !strings.Contains(err.Error(), "no such process") {
			t.Fatal(err)
		}
	}
	c.awaitChild(t, victim, "haproxy", "to be started again", func(k api.ChildReport) bool {
		return k.PID != before.pids[victim].HAProxy && k.Restarts == 1
	})
	c.AwaitCommit(t, w)
	c.RequireNoClientErrors(t, other)
	current := c.checkNoFailover(t, before)
	if !samePIDs(current.pids[before.leader], before.pids[before.leader]) {
		t.Errorf("on %s, where nothing was killed: %+v, before %+v", before.leader, current.pids[before.leader], before.pids[before.leader])
	}
	if current.pids[victim].Patroni != before.pids[victim].Patroni || current.pids[victim].Postmaster != before.pids[victim].Postmaster {
		t.Errorf("with HAProxy, something else was started again: %+v, before %+v", current.pids[victim], before.pids[victim])
	}
}

// testPatroniStopped checks that a frozen Patroni is replaced without affecting PostgreSQL.
func (c *threeNodeCluster) testPatroniStopped(t *testing.T) {
	before := c.state(t)
	replica := replicaOf(api.Status{Leader: before.leader})
	viaPrimary, viaReplica := c.startWriter(t, before.leader), c.startWriter(t, replica)
	commit := c.beginTransaction(t, replica)
	logOffset := len(c.readLog(t, before.leader))
	if err := c.Host(before.leader).Kill(before.pids[before.leader].Patroni, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	c.awaitChild(t, before.leader, "patroni", "to be replaced", func(k api.ChildReport) bool {
		return k.PID != before.pids[before.leader].Patroni
	})
	c.awaitLog(t, before.leader, "it has been stopped by a signal", logOffset)
	c.AwaitCommit(t, viaPrimary)
	c.AwaitCommit(t, viaReplica)
	current := c.checkNoFailover(t, before)
	got, want := current.pids[before.leader], before.pids[before.leader]
	want.Patroni = got.Patroni
	if !samePIDs(got, want) {
		t.Errorf("with Patroni, something else was replaced: %+v, before %+v", got, want)
	}
	if !samePIDs(current.pids[replica], before.pids[replica]) {
		t.Errorf("on %s, where nothing was wrong: %+v, before %+v", replica, current.pids[replica], before.pids[replica])
	}
	commit()
	c.RequireNoClientErrors(t, viaPrimary)
	c.RequireNoClientErrors(t, viaReplica)
	logOutage(t, "Patroni stopped", viaPrimary)
	// The new Patroni must keep replication synchronous.
	out, err := c.Pgha(t.Context(), before.leader, "psql", "-X", "-A", "-t", "-c", "SELECT sync_state FROM pg_stat_replication")
	if err != nil || strings.TrimSpace(out) != "sync" {
		t.Errorf("with a new Patroni the standby is %q, %v", out, err)
	}
}

// testTruncatedConfig simulates Patroni dying while it writes postgresql.conf, which drops the synchronous standby from the file.
// Synchronous replication must resume.
func (c *threeNodeCluster) testTruncatedConfig(t *testing.T) {
	leader := c.state(t).leader
	patroni := c.pids(t, leader).Patroni
	if err := c.Host(leader).Kill(patroni, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(c.Host(leader).Path(clustertest.DataDir+"/postgresql.conf"), 0); err != nil {
		t.Fatal(err)
	}
	c.awaitChild(t, leader, "patroni", "to be replaced", func(k api.ChildReport) bool { return k.PID != patroni })
	// Patroni 4 takes the standby from the running server. Patroni 3.0.2 omits it until pgha notices.
	const repaired = `SELECT count(*) FROM pg_file_settings f JOIN pg_stat_replication r ON strpos(f.setting, r.application_name) > 0
		WHERE f.name = 'synchronous_standby_names' AND f.applied AND r.sync_state = 'sync'`
	ctx := timeoutCtx(t, stepTimeout)
	clustertest.Must(t, testbed.Until(ctx, "the synchronous standby in the file and in the server", func() error {
		out, err := c.Pgha(ctx, leader, "psql", "-XAtc", repaired)
		if err == nil && strings.TrimSpace(out) != "1" {
			return fmt.Errorf("%s standbys are in both", strings.TrimSpace(out))
		}
		return err
	}))
	c.AwaitStatus(t, leader, "commits to wait for the replica", func(s api.Status) bool { return s.Promise.Holds })
}

func samePIDs(a, b nodePIDs) bool {
	return a.Patroni == b.Patroni && a.Postmaster == b.Postmaster && a.HAProxy == b.HAProxy && slices.Equal(a.Workers, b.Workers)
}

// testDataNodePartition cuts the link between the data nodes while both still reach the witness. The primary must remain the only
// primary, and commits must resume once the replica is declared lost.
func (c *threeNodeCluster) testDataNodePartition(t *testing.T) {
	before := c.state(t)
	c.awaitWitnessLeadsEtcd(t, before.leader)
	r := c.startRecorder(t)
	w := c.startWriter(t, before.leader)
	if err := c.Lab.Cut("n1", "n2"); err != nil {
		t.Fatal(err)
	}
	c.AwaitStatus(t, "witness", "the replica to be given up", func(s api.Status) bool {
		return s.Health == api.Degraded && s.Leader == before.leader && !s.Promise.Holds
	})
	c.AwaitCommit(t, w)
	s := c.AwaitStatus(t, before.leader, "a status from the primary", func(s api.Status) bool { return s.Leader != "" })
	if m := mustFindMember(t, s, before.leader); s.Leader != before.leader || m.Timeline != before.timeline || s.Survives {
		t.Errorf("with the link cut: %s; %s", s.Verdict, testbed.FormatMembers(s))
	}
	if err := c.Lab.Heal("n1", "n2"); err != nil {
		t.Fatal(err)
	}
	c.checkNoFailover(t, before)
	c.AwaitCommit(t, w)
	if got, want := r.finish(t, primaryTerm{before.leader, before.timeline}),
		[]primaryTerm{{before.leader, before.timeline}}; !slices.Equal(got, want) {
		t.Errorf("rows were taken by %v, want %v alone", got, want)
	}
}

func (c *threeNodeCluster) testClusterPowerCut(t *testing.T) {
	s := c.AwaitHealthy(t)
	r := c.startRecorder(t)
	w := c.startWriter(t, "n1", "n2")
	c.powerCycle(t, clusterHosts...)
	c.AwaitHealthy(t)
	c.AwaitCommit(t, w)
	c.checkPrimaryHistory(t, r, s.Leader)
}

// checkPrimaryHistory checks that the recorded history starts with first and ends with the current primary and timeline.
func (c *threeNodeCluster) checkPrimaryHistory(t *testing.T, r *recorder, first string) {
	t.Helper()
	s := c.AwaitHealthy(t)
	current := primaryTerm{s.Leader, mustFindMember(t, s, s.Leader).Timeline}
	order := r.finish(t, current)
	t.Logf("rows were taken by %v", order)
	if len(order) == 0 || order[0].host != first || order[len(order)-1] != current {
		t.Errorf("rows were taken by %v, but %s was the primary at first and %v is now", order, first, current)
	}
}

func (c *threeNodeCluster) powerCycle(t *testing.T, hosts ...string) {
	t.Helper()
	for _, h := range hosts {
		if err := c.PowerOff(h); err != nil {
			t.Fatal(err)
		}
	}
	for _, h := range hosts {
		if err := c.PowerOn(t.Context(), h); err != nil {
			t.Fatal(err)
		}
	}
}
