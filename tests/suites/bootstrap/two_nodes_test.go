//go:build full && extended

package bootstrap

import (
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// TestTwoNodes starts with two data nodes, adds a witness later, and then exercises operator commands. The hosts are IPv6-only.
func TestTwoNodes(t *testing.T) {
	c := clustertest.NewEmpty(t, bin, lab.IPv6)
	g := &growingCluster{}
	c.Setup(t, func(t *testing.T) {
		e := testEnv{t, c.Bed}
		e.addHosts("n1", "n2", "witness", "spare")
		*g = growingCluster{tokens: e.initCluster("n1")}
		e.must(e.bed.CreateApp(e.waitCtx(), "n1"))
	})
	// The cluster only grows, so the scenarios are ordered by the number of nodes that they need.
	c.Scenario(t, "join with a missing library", func(t *testing.T) {
		joinWithMissingLibrary(testEnv{t, c.Bed}, "n2", g.tokens.Data.Token)
		g.hasReplica = true
	})
	n1Leads, n2Leads := g.threeNodesLedBy("n1"), g.threeNodesLedBy("n2")
	for _, s := range []struct {
		name         string
		prepare, run func(testEnv)
	}{
		{"status without a witness", g.ensureReplica, func(e testEnv) {
			checkTwoNodeStatus(e, "n1")
			checkTwoNodeStatus(e, "n2")
		}},
		{"replica lost", g.ensureReplica, checkReplicaLoss},
		{"witness joins", g.ensureReplica, func(e testEnv) {
			checkLateWitnessJoin(e, g.tokens.Witness.Token)
			g.hasWitness = true
		}},
		{"etcd alarms", n1Leads, checkEtcdAlarmsCleared},
		{"switchover and back", n1Leads, checkSwitchoverAndBack},
		{"second address", n1Leads, checkSecondAddress},
		{"psql", n1Leads, checkPsql},
		{"tokens", n1Leads, checkTokens},
		{"JSON", n1Leads, checkJSON},
		{"firewall", n1Leads, checkFirewall},
		{"stop and run", n1Leads, checkStopAndRun},
		{"reset refused", n2Leads, checkResetRefused},
		{"reset witness", n2Leads, checkResetWitness},
		{"reset primary", n2Leads, checkResetPrimary},
		{"reset one of two voters", n1Leads, checkResetVoter},
		{"witness removed from etcd", n1Leads, checkRemovedFromEtcd},
	} {
		c.Scenario(t, s.name, func(t *testing.T) {
			e := testEnv{t, c.Bed}
			s.prepare(e)
			s.run(e)
		})
	}
}

// growingCluster records which nodes have joined n1 in TestTwoNodes.
type growingCluster struct {
	tokens                 testbed.InitResult
	hasReplica, hasWitness bool
}

// ensureReplica joins n2 if it is missing, and waits until it is a synchronous replica.
func (g *growingCluster) ensureReplica(e testEnv) {
	e.t.Helper()
	if !g.hasReplica {
		e.join("n2", g.tokens.Data.Token)
		g.hasReplica = true
	}
	e.awaitStatus("n1", "n2 to be in sync", func(s api.Status) bool { return findMember(s, "n2").Sync && s.Promise.Holds })
}

// threeNodesLedBy returns a function that joins the missing nodes and switches over if necessary.
func (g *growingCluster) threeNodesLedBy(primary string) func(testEnv) {
	return func(e testEnv) {
		e.t.Helper()
		if !g.hasWitness {
			g.ensureReplica(e)
			e.join("witness", g.tokens.Witness.Token, "--witness")
			g.hasWitness = true
		}
		if e.awaitHealthy("n1").Leader != primary {
			e.mustRun("n1", "switchover", primary)
		}
		for _, host := range clusterHosts {
			e.awaitStatus(host, "a healthy cluster led by "+primary, func(s api.Status) bool {
				return s.Health == api.Healthy && s.Leader == primary
			})
		}
	}
}

// checkTwoNodeStatus checks that status on host warns that, without a witness, n1 must not fail now.
func checkTwoNodeStatus(e testEnv, host string) {
	e.t.Helper()
	s := e.awaitStatus(host, "a replica in sync", func(s api.Status) bool {
		return s.Health == api.Degraded && findMember(s, "n2").Sync && findMember(s, "n2").Reachable && s.Promise.Holds
	})
	if s.Survives {
		e.t.Error("two data nodes survive the loss of any")
	}
	if n1, n2 := findMember(s, "n1").Etcd, findMember(s, "n2").Etcd; n1 != "voter" || n2 != "learner" {
		e.t.Errorf("etcd: n1 is a %s and n2 a %s; want a voter and a learner", n1, n2)
	}
	e.awaitStatusOutput(host, 1, "DEGRADED: 2 of 3 hosts are set up, so there is no failover yet",
		"automatic failover is off: add a witness (pgha token create --witness)",
		"every acknowledged commit is on n1 and n2")
	if strings.Contains(s.Verdict, "n2 must not fail now") {
		e.t.Errorf("status warns of the loss of n2, which changes nothing: %s", s.Verdict)
	}
}

func checkReplicaLoss(e testEnv) {
	before, pid := e.currentStatus("n1"), e.postmasterPID("n1")
	w := e.startWriter(1, "n1")
	e.must(e.bed.PowerOff("n2"))
	e.awaitCommit(w)
	s := e.awaitStatus("n1", "the loss of n2 to be seen", func(s api.Status) bool {
		return !findMember(s, "n2").Reachable && s.Promise.AtRisk
	})
	if s.Leader != "n1" || findMember(s, "n1").Timeline != findMember(before, "n1").Timeline || e.postmasterPID("n1") != pid {
		e.t.Errorf("the loss of n2 changed the primary: %s", testbed.FormatMembers(s))
	}
	e.awaitStatusOutput("n1", 1, "n1 must not fail now", "bring back n2", "commits are on n1 alone", "UNREACHABLE")
	e.awaitCommit(w)
	e.must(e.bed.PowerOn(e.waitCtx(), "n2"))
	checkTwoNodeStatus(e, "n1")
	e.checkNoLostCommits("n1", w)
}

func (e testEnv) currentStatus(host string) api.Status {
	e.t.Helper()
	s, err := e.bed.Status(e.waitCtx(), host)
	e.must(err)
	return s
}

// checkPatroniUsesLocalEtcd checks that n2's Patroni connects only to its own etcd member, whether learner or voter.
func checkPatroniUsesLocalEtcd(e testEnv) {
	e.t.Helper()
	out, err := e.bed.Host("n2").Run(e.waitCtx(), "ss", "-Htn", "state", "established", "( dport = :2379 )")
	e.must(err)
	if out == "" {
		e.t.Errorf("n2's Patroni has no connection to etcd")
	}
	for line := range strings.Lines(out) {
		if !strings.Contains(line, "127.0.0.1:2379") {
			e.t.Errorf("an etcd connection of n2 leads to another host: %s", line)
		}
	}
}

// describeDataNodes returns the primary, timelines and PIDs, which an etcd membership change must not affect.
func describeDataNodes(e testEnv) string {
	e.t.Helper()
	s := e.currentStatus("n1")
	text := "primary " + s.Leader
	for _, name := range []string{"n1", "n2"} {
		p := e.processes(name, "patroni")
		if len(p) != 1 {
			e.t.Fatalf("%d Patronis run on %s", len(p), name)
		}
		text += fmt.Sprintf("; %s: timeline %d, Patroni %d, PostgreSQL %s",
			name, findMember(s, name).Timeline, p[0].PID, e.postmasterPID(name))
	}
	return text
}

func checkLateWitnessJoin(e testEnv, token string) {
	checkPatroniUsesLocalEtcd(e)
	before := describeDataNodes(e)
	w := e.startWriter(1<<40, "n1")
	e.join("witness", token, "--witness")
	for _, host := range []string{"n1", "n2", "witness"} {
		for _, m := range e.awaitHealthy(host).Members {
			if m.Etcd != "voter" {
				e.t.Errorf("%s is %s in etcd, want voter", m.Name, m.Etcd)
			}
		}
		e.awaitStatusOutput(host, 0, "HEALTHY: any one host can fail", "Clients can write.")
	}
	checkPatroniUsesLocalEtcd(e)
	e.awaitCommit(w)
	if after := describeDataNodes(e); after != before {
		e.t.Errorf("a new witness disturbed the data nodes:\nbefore: %s\nafter:  %s", before, after)
	}
	e.checkNoFailedWrites("n1", w, "the witness joined")
}

// checkEtcdAlarmsCleared raises etcd alarms. An alarm of any member blocks all etcd writes, so it must be cleared before the
// write lease expires.
func checkEtcdAlarmsCleared(e testEnv) {
	w := e.startWriter(101<<40, "n1")
	c := e.etcdClient("n1")
	for _, kind := range []pb.AlarmType{pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT} {
		const unknownMemberID = 0x1234
		_, err := pb.NewMaintenanceClient(c.ActiveConnection()).Alarm(e.waitCtx(),
			&pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: unknownMemberID, Alarm: kind})
		e.must(err)
		e.until("the end of the alarm "+kind.String(), func() error {
			_, err := c.Put(e.waitCtx(), "/alarm-test", "x")
			return err
		})
	}
	_, err := c.Delete(e.waitCtx(), "/alarm-test")
	e.must(err)
	e.awaitHealthy("n1")
	e.checkNoFailedWrites("n1", w, "etcd had an alarm")
	e.until("the alarms to be told", func() error { // events are stored asynchronously
		return containsAll(e.mustRun("n2", "events"), []string{"NOSPACE of member 1234", "CORRUPT of member 1234"})
	})
}

// checkSwitchoverAndBack switches over twice while clients write through both nodes.
func checkSwitchoverAndBack(e testEnv) {
	writers := map[string]*testbed.Writer{"n1": e.startWriter(102<<40, "n1"), "n2": e.startWriter(103<<40, "n2")}
	for _, to := range []string{"n2", "n1"} {
		e.mustRun("n1", "switchover", to)
		for _, host := range []string{"n1", "n2"} {
			if s := e.awaitHealthy(host); s.Leader != to {
				e.t.Fatalf("the primary is %s, want %s", s.Leader, to)
			}
			e.awaitCommit(writers[host])
		}
	}
	for _, w := range writers {
		e.checkNoLostCommits("n1", w)
	}
}

// checkSecondAddress simulates a router assigning n2 a second address, which the kernel prefers as the source.
func checkSecondAddress(e testEnv) {
	const extraAddr = "fd00:123::99/64"
	ip := func(args ...string) {
		e.t.Helper()
		_, err := e.bed.Host("n2").Run(e.waitCtx(), "ip", args...)
		e.must(err)
	}
	ip("address", "add", extraAddr, "dev", "eth0", "nodad")
	e.until("a new session from n2 on the primary", func() error {
		_, err := e.bed.Pgha(e.waitCtx(), "n2", "psql", "-X", "-c", "SELECT txid_current()")
		return err
	})
	checkSwitchoverAndBack(e) // replication connects again
	ip("address", "del", extraAddr, "dev", "eth0")
	e.awaitHealthy("n1")
}
