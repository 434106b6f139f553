//go:build full

package e2e

import (
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"pgha/api"
	"pgha/internal/lab"
	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
)

// TestTwoNodes is the life of a cluster that begins with two data nodes and
// gets its witness later, and what an operator does to it then. Its hosts have
// addresses of IPv6 alone.
func TestTwoNodes(t *testing.T) {
	c := clustertest.NewEmpty(t, bin, lab.IPv6)
	g := &growingCluster{}
	c.Setup(t, func(t *testing.T) {
		e := edge{t, c.Bed}
		e.hosts("n1", "n2", "witness", "spare")
		*g = growingCluster{tokens: e.init("n1")}
		e.must(e.bed.CreateApp(e.long(), "n1"))
	})
	// The cluster only grows, so the scenarios are ordered by the number of nodes that they need.
	c.Scenario(t, "join with a missing library", func(t *testing.T) {
		joinLacking(edge{t, c.Bed}, "n2", g.tokens.Data.Token)
		g.hasReplica = true
	})
	n1Leads, n2Leads := g.threeNodesLedBy("n1"), g.threeNodesLedBy("n2")
	for _, s := range []struct {
		name         string
		prepare, run func(edge)
	}{
		{"status without a witness", g.ensureReplica, func(e edge) {
			firstNotCovered(e, "n1")
			firstNotCovered(e, "n2")
		}},
		{"replica lost", g.ensureReplica, lossOfTheSecond},
		{"witness joins", g.ensureReplica, func(e edge) {
			witnessLater(e, g.tokens.Witness.Token)
			g.hasWitness = true
		}},
		{"etcd alarms", n1Leads, endsAlarms},
		{"switchover and back", n1Leads, thereAndBack},
		{"second address", n1Leads, secondAddress},
		{"psql", n1Leads, checkPsql},
		{"tokens", n1Leads, checkTokens},
		{"JSON", n1Leads, checkJSON},
		{"firewall", n1Leads, checkFirewall},
		{"stop and run", n1Leads, checkStopAndRun},
		{"reset refused", n2Leads, checkResetRefused},
		{"reset witness", n2Leads, checkResetWitness},
		{"reset primary", n2Leads, checkResetPrimary},
		{"reset one of two voters", n1Leads, checkResetVoter},
		{"witness removed from etcd", n1Leads, checkRemoved},
	} {
		c.Scenario(t, s.name, func(t *testing.T) {
			e := edge{t, c.Bed}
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
func (g *growingCluster) ensureReplica(e edge) {
	e.t.Helper()
	if !g.hasReplica {
		e.join("n2", g.tokens.Data.Token)
		g.hasReplica = true
	}
	e.status("n1", "n2 to be in sync", func(s api.Status) bool { return edgeMember(s, "n2").Sync && s.Promise.Holds })
}

// threeNodesLedBy returns a function that joins the missing nodes and switches over if necessary.
func (g *growingCluster) threeNodesLedBy(primary string) func(edge) {
	return func(e edge) {
		e.t.Helper()
		if !g.hasWitness {
			g.ensureReplica(e)
			e.join("witness", g.tokens.Witness.Token, "--witness")
			g.hasWitness = true
		}
		if e.healthy("n1").Leader != primary {
			e.done("n1", "switchover", primary)
		}
		for _, host := range trioHosts {
			e.status(host, "a healthy cluster led by "+primary, func(s api.Status) bool {
				return s.Health == api.Healthy && s.Leader == primary
			})
		}
	}
}

// firstNotCovered is what status must say of two data nodes, whichever is asked.
func firstNotCovered(e edge, host string) {
	e.t.Helper()
	s := e.status(host, "a replica in sync", func(s api.Status) bool {
		return s.Health == api.Degraded && edgeMember(s, "n2").Sync && edgeMember(s, "n2").Reachable && s.Promise.Holds
	})
	if s.Survives {
		e.t.Error("two data nodes survive the loss of any")
	}
	if n1, n2 := edgeMember(s, "n1").Etcd, edgeMember(s, "n2").Etcd; n1 != "voter" || n2 != "learner" {
		e.t.Errorf("etcd: n1 is a %s and n2 a %s; want a voter and a learner", n1, n2)
	}
	out := e.statusSays(host, 1, "DEGRADED: the loss of n1 is not covered: it is the only etcd voter",
		"automatic failover is off: add a witness (pgha token create --witness)",
		"synchronous: every acknowledged commit is on n1 and n2")
	if strings.Contains(out, "the loss of n2 is not covered") {
		e.t.Errorf("status warns of the loss of n2, which changes nothing:\n%s", out)
	}
}

func lossOfTheSecond(e edge) {
	before, pid := e.healthOf("n1"), e.postmaster("n1")
	w := e.writer(1, "n1")
	e.must(e.bed.PowerOff("n2"))
	e.acked(w)
	s := e.status("n1", "the loss of n2 to be seen", func(s api.Status) bool {
		return !edgeMember(s, "n2").Reachable && s.Promise.AtRisk
	})
	if s.Leader != "n1" || edgeMember(s, "n1").Timeline != edgeMember(before, "n1").Timeline || e.postmaster("n1") != pid {
		e.t.Errorf("the loss of n2 changed the primary: %s", testbed.FormatMembers(s))
	}
	e.statusSays("n1", 1, "the loss of n1 is not covered", "bring back n2", "commits are on n1 alone", "UNREACHABLE")
	e.acked(w)
	e.must(e.bed.PowerOn(e.long(), "n2"))
	firstNotCovered(e, "n1")
	e.noneLost("n1", w)
}

// healthOf is a host's status as it is now.
func (e edge) healthOf(host string) api.Status {
	e.t.Helper()
	s, err := e.bed.Status(e.long(), host)
	e.must(err)
	return s
}

// onlyLocalEtcd makes sure that n2's Patroni speaks to its own etcd member, be
// it a learner or a voter.
func onlyLocalEtcd(e edge) {
	e.t.Helper()
	out, err := e.bed.Host("n2").Run(e.long(), "ss", "-Htn", "state", "established", "( dport = :2379 )")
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

// serving is what must stay as it is while etcd's membership changes.
func serving(e edge) string {
	e.t.Helper()
	s := e.healthOf("n1")
	text := "primary " + s.Leader
	for _, name := range []string{"n1", "n2"} {
		p := e.running(name, "patroni")
		if len(p) != 1 {
			e.t.Fatalf("%d Patronis run on %s", len(p), name)
		}
		text += fmt.Sprintf("; %s: timeline %d, Patroni %d, PostgreSQL %s", name, edgeMember(s, name).Timeline, p[0].PID, e.postmaster(name))
	}
	return text
}

func witnessLater(e edge, token string) {
	onlyLocalEtcd(e)
	before := serving(e)
	w := e.writer(1<<40, "n1")
	e.join("witness", token, "--witness")
	for _, host := range []string{"n1", "n2", "witness"} {
		for _, m := range e.healthy(host).Members {
			if m.Etcd != "voter" {
				e.t.Errorf("%s is %s in etcd, want voter", m.Name, m.Etcd)
			}
		}
		e.statusSays(host, 0, "HEALTHY: the loss of any one node is survivable now")
	}
	onlyLocalEtcd(e)
	e.acked(w)
	if after := serving(e); after != before {
		e.t.Errorf("a new witness disturbed the data nodes:\nbefore: %s\nafter:  %s", before, after)
	}
	e.noneFailed("n1", w, "the witness joined")
}

// endsAlarms: etcd's alarms stop all writes, whoever has raised them. They must end
// before the gate's promise does.
func endsAlarms(e edge) {
	w := e.writer(101<<40, "n1")
	c := e.etcd("n1")
	for _, kind := range []pb.AlarmType{pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT} {
		const gone = 0x1234 // a member that there is not
		_, err := pb.NewMaintenanceClient(c.ActiveConnection()).Alarm(e.long(), &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: gone, Alarm: kind})
		e.must(err)
		e.until("the end of the alarm "+kind.String(), func() error {
			_, err := c.Put(e.long(), "/alarm-test", "x")
			return err
		})
	}
	_, err := c.Delete(e.long(), "/alarm-test")
	e.must(err)
	e.healthy("n1")
	e.noneFailed("n1", w, "etcd had an alarm")
	e.until("the alarms to be told", func() error { // an event is stored soon after
		return says(e.done("n2", "events"), []string{"NOSPACE of member 1234", "CORRUPT of member 1234"})
	})
}

// thereAndBack hands the primary over twice, with clients through both nodes.
func thereAndBack(e edge) {
	via := map[string]*testbed.Writer{"n1": e.writer(102<<40, "n1"), "n2": e.writer(103<<40, "n2")}
	for _, to := range []string{"n2", "n1"} {
		e.done("n1", "switchover", to)
		for _, host := range []string{"n1", "n2"} {
			if s := e.healthy(host); s.Leader != to {
				e.t.Fatalf("the primary is %s, want %s", s.Leader, to)
			}
			e.acked(via[host])
		}
	}
	for _, w := range via {
		e.noneLost("n1", w)
	}
}

// secondAddress: a router gives n2 another address, from which it then speaks.
func secondAddress(e edge) {
	const other = "fd00:123::99/64"
	ip := func(args ...string) {
		e.t.Helper()
		_, err := e.bed.Host("n2").Run(e.long(), "ip", args...)
		e.must(err)
	}
	ip("address", "add", other, "dev", "eth0", "nodad")
	e.until("n2 to say so", func() error {
		p := e.tell("n2", "status")
		remedy := "ip address change " + other + " dev eth0 preferred_lft 0"
		if p.code == 0 || !strings.Contains(p.out, remedy) {
			return fmt.Errorf("exit status %d: %s", p.code, p.out)
		}
		return nil
	})
	ip("address", "change", other, "dev", "eth0", "preferred_lft", "0")
	e.healthy("n2")
	ip("address", "del", other, "dev", "eth0")
	e.healthy("n1")
}
