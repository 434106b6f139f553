//go:build full

package security

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/internal/model/config"
	"pgha/tests/clustertest"
)

// open is the text of a scan that finds what is open on a host.
const (
	openOnHost   = "2222 9100"                                         // beside pgha
	openToMember = "2222 2380 5432 5433 5442 8008 8404 8405 8432 9100" // etcd's clients are local
)

var nodes = []string{"n1", "n2", "witness"}

// TestFirewall changes the firewall of a cluster that an application writes to:
// strangers find nothing open in any mode, what could shut an operator out goes
// away by itself, and the application notices no change of it.
func TestFirewall(t *testing.T) {
	g := &guarded{Cluster: clustertest.Shared(t, bin)}
	g.Setup(t, g.prepare)
	g.Step(t, "ports", g.ports)
	g.Step(t, "refusals", g.refusals)
	g.Step(t, "trial expires", g.notConfirmed)
	g.Step(t, "daemon killed", g.daemonKilled)
	g.Step(t, "trial is confirmed", g.confirmed)
	g.Step(t, "rules", g.rules)
	g.Step(t, "counted and logged", g.counted)
	g.Step(t, "put back", g.putBack)
	g.Step(t, "off and back", g.offAndBack)
}

func (g *guarded) ports(t *testing.T, w *testbed.Writer) {
	for _, h := range nodes {
		g.wantScan(t, "stranger", h, openOnHost)
	}
	if got := g.scanned(t, "witness", g.Addr("n1")); got != openToMember {
		t.Errorf("a member finds %q open on n1", got)
	}
	if got := g.scanned(t, "probe", g.Addr("n1")); got != "2222 5432 5433 8405 9100" {
		t.Errorf("the load balancer's probe finds %q open", got)
	}
	if got := g.scanned(t, "n1", g.Addr("witness")); got != "2222 2380 8432 9100" {
		t.Errorf("a member finds %q open on the witness", got)
	}
	g.RequireNoClientErrors(t, w)
}

func (g *guarded) refusals(t *testing.T, w *testbed.Writer) {
	before := g.history(t)
	for _, c := range []struct{ args, words []string }{
		{[]string{"apply", "--mode", "all"}, []string{`"all" is no mode`, "ports, host, off"}},
		{[]string{"apply"}, []string{"needs a change"}},
		{[]string{"apply", "--managers", "10.0.0.1/8"}, []string{"did you mean 10.0.0.0/8"}},
		{[]string{"apply", "--managers", "somewhere"}, []string{"not a network"}},
		{[]string{"apply", "--mode", "host", "--node", "n9"}, []string{`no node "n9"`, "n1, n2, witness"}},
		{[]string{"apply", "--mode", "host", "--confirm-within", "1s"}, []string{"from 10s to 1h"}},
		{[]string{"allow", "tcp/99999"}, []string{"99999 is out of range", "1 to 65535"}},
		{[]string{"allow", "tcp/9100-9000"}, []string{"runs backwards"}},
		{[]string{"allow", "9100"}, []string{"tcp/9100"}},
		{[]string{"allow", "tcp/9100", "from", "10.0.0.300"}, []string{"no network"}},
		{[]string{"allow", "deny tcp/9100"}, []string{"begins with deny"}},
		{[]string{"allow"}, []string{"needs a RULE"}},
		{[]string{"allow", "--remove", "tcp/9100"}, []string{"there is no rule"}},
		// Whoever wrote these would cut the cluster.
		{[]string{"deny", "tcp/2380"}, []string{"etcdpeer", "leave the port out"}},
		{[]string{"deny", "tcp/2000-3000 from 10.123.0.0/24"}, []string{"holds the member"}},
		{[]string{"deny", "tcp/8432 from " + g.Addr("n2")}, []string{"holds the member " + g.Addr("n2")}},
		{[]string{"confirm"}, []string{"nothing waits for a confirmation"}},
		{[]string{"cancel"}, []string{"nothing waits for a confirmation"}},
	} {
		g.MustFail(t, "n1", append([]string{"firewall"}, c.args...), c.words...)
	}
	g.MustFail(t, "witness", []string{"firewall", "apply", "--mode", "host"}, "run it on n1 or n2")
	g.MustFail(t, "n1", []string{"config", "set", "--yes", "firewall.mode=host"}, "could shut you out", "pgha firewall apply")
	g.MustFail(t, "n1", []string{"config", "set", "--yes", "firewall.rules=allow tcp/0"}, "port 0 is out of range")
	// The session in use.
	g.sshRefused(t, "desk", "n1", "desk", []string{"firewall", "apply", "--mode", "host", "--managers", "10.99.0.0/16"}, "you are logged in from "+g.Addr("desk"), "--force")
	g.sshRefused(t, "desk", "n1", "desk", []string{"firewall", "deny", "tcp/2222 from " + g.Addr("desk")}, "you are logged in from "+g.Addr("desk"))
	if after := g.history(t); after != before {
		t.Errorf("the settings were changed: %s, before %s", after, before)
	}
	for name, s := range g.firewall(t, "n1") {
		if s.Trial != nil || s.Settings.Mode != config.FirewallPorts {
			t.Errorf("%s has changed: %+v", name, s)
		}
	}
	g.RequireNoClientErrors(t, w)
}

func (g *guarded) history(t *testing.T) string {
	t.Helper()
	return g.MustRun(t, "n1", "config", "history", "--json")
}

func (g *guarded) notConfirmed(t *testing.T, w *testbed.Writer) {
	plan := g.sshDo(t, "desk", "n1", "desk", "firewall", "plan", "--mode", "host", "--managers", g.Addr("desk"))
	for _, want := range []string{"firewall.mode: ports -> host", "n1:", "witness:", "+ ", "returns unless it is confirmed", "Nothing was changed"} {
		if !strings.Contains(plan, want) {
			t.Errorf("the plan does not say %q:\n%s", want, plan)
		}
	}
	out := g.sshDo(t, "desk", "n1", "desk", "firewall", "apply", "--mode", "host", "--managers", g.Addr("desk")+","+g.v6("desk"), "--confirm-within", "10m", "--yes")
	if !strings.Contains(out, "pgha firewall confirm") {
		t.Errorf("apply says %s", out)
	}
	g.awaitMode(t, "n1", config.FirewallHost, true, nodes...)
	g.shuts(t, "stranger", g.Addr("n2"), otherPort)
	g.shuts(t, "stranger", g.v6("n2"), sshPort)
	if err := g.connects("desk", g.v6("n2"), sshPort); err != nil {
		t.Errorf("the manager cannot reach SSH over IPv6: %v", err)
	}
	g.AwaitStatus(t, "n2", "status to tell of the trial", func(s api.Status) bool {
		return strings.Contains(strings.Join(s.ToDo, "\n"), "unless it is confirmed: pgha firewall confirm")
	})
	g.sshRefused(t, "desk", "n1", "desk", []string{"firewall", "confirm"}, "proves nothing", "log in again")
	g.MustFail(t, "n2", []string{"firewall", "allow", "tcp/9100"}, "waits for its confirmation")
	g.MustRun(t, "n1", "firewall", "cancel")
	g.awaitMode(t, "n1", config.FirewallPorts, false, nodes...)
	// Nobody confirms. All that takes time on a busy machine was looked at before.
	g.MustRun(t, "n2", "firewall", "apply", "--mode", "host", "--confirm-within", "20s", "--yes")
	g.awaitMode(t, "n1", config.FirewallPorts, false, nodes...)
	g.opens(t, "stranger", g.Addr("n2"), otherPort)
	g.wantScan(t, "stranger", "witness", openOnHost)
	g.MustFail(t, "n1", []string{"firewall", "confirm"}, "was taken back at", "apply it again")
	if s := g.firewall(t, "n1")["n1"]; !strings.Contains(s.Returned, "nobody has confirmed it within 20s") {
		t.Errorf("show says %q of the trial", s.Returned)
	}
	g.RequireNoClientErrors(t, w)
}

func (g *guarded) daemonKilled(t *testing.T, w *testbed.Writer) {
	g.MustRun(t, "n1", "firewall", "apply", "--mode", "host", "--confirm-within", "1m", "--yes")
	g.shuts(t, "stranger", g.Addr("n2"), otherPort)
	g.restart(t, "n2")
	// The next daemon goes on with the trial, and with its end.
	g.until(t, "n2's daemon to go on with the trial", func() error {
		_, err := g.Pgha(t.Context(), "n2", "firewall", "show", "--node", "n2")
		return err
	})
	if s := g.firewall(t, "n2")["n2"]; s.Trial == nil || s.Trial.Left > time.Minute {
		t.Errorf("n2 has forgotten the trial, or begun it again: %+v", s.Trial)
	}
	g.awaitMode(t, "n2", config.FirewallPorts, false, "n2", "n1", "witness")
	g.opens(t, "stranger", g.Addr("n2"), otherPort)
	g.AwaitHealthy(t)

	// Nobody starts the daemon again: the host returns all the same.
	g.MustRun(t, "n1", "firewall", "apply", "--mode", "host", "--node", "witness", "--confirm-within", "30s", "--yes")
	g.shuts(t, "stranger", g.Addr("witness"), otherPort)
	if err := g.Kill("witness"); err != nil {
		t.Fatal(err)
	}
	g.opens(t, "stranger", g.Addr("witness"), otherPort)
	if err := g.Run(t.Context(), "witness"); err != nil {
		t.Fatal(err)
	}
	g.awaitMode(t, "n1", config.FirewallPorts, false, nodes...)
	g.wantScan(t, "stranger", "witness", openOnHost)
	g.AwaitCommit(t, w) // without a third voter, a busy machine may keep the primary from its promise for a moment
}

func (g *guarded) confirmed(t *testing.T, w *testbed.Writer) {
	g.sshDo(t, "desk", "n1", "desk", "firewall", "apply", "--mode", "host", "--managers", g.Addr("desk")+","+g.v6("desk"), "--confirm-within", "2m", "--yes")
	g.awaitMode(t, "n1", config.FirewallHost, true, nodes...)
	if out := g.sshDo(t, "desk", "n2", "anew", "firewall", "confirm"); !strings.Contains(out, "Confirmed") {
		t.Errorf("confirm says %s", out)
	}
	g.awaitMode(t, "n1", config.FirewallHost, false, nodes...)
	g.RequireNoClientErrors(t, w)
	g.restart(t, "n1")
	g.AwaitHealthy(t)
	for _, h := range nodes {
		g.wantScan(t, "stranger", h, "")
	}
	g.wantScan(t, "desk", "n1", "2222")
	if got := g.scanned(t, "probe", g.Addr("n2")); got != "5432 5433 8405" {
		t.Errorf("the load balancer's probe finds %q open", got)
	}
	if got := g.scanned(t, "n1", g.Addr("witness")); got != "2380 8432" {
		t.Errorf("a member finds %q open on the witness", got)
	}
	boot, err := os.ReadFile(g.Host("n2").Path("/var/lib/pgha/firewall-boot.json"))
	if err != nil || !strings.Contains(string(boot), `"Mode": "host"`) {
		t.Errorf("nothing shuts the host from its next boot: %v\n%s", err, boot)
	}
}

// ensureHostMode puts all nodes in host mode with the desk as manager, unless an earlier scenario has done so.
func (g *guarded) ensureHostMode(t *testing.T) {
	t.Helper()
	if g.firewall(t, "n1")["n1"].Settings.Mode == config.FirewallHost {
		return
	}
	g.MustRun(t, "n1", "firewall", "apply", "--mode", "host", "--managers", g.Addr("desk")+","+g.v6("desk"), "--confirm-within", "10m", "--yes")
	g.MustRun(t, "n1", "firewall", "confirm")
	g.awaitMode(t, "n1", config.FirewallHost, false, nodes...)
}

// restart kills a host's daemon and starts the next. On a busy machine that takes longer than
// the gate's promise: a primary is rightly replaced then, and its clients see an error.
func (g *guarded) restart(t *testing.T, host string) {
	t.Helper()
	clustertest.Must(t, g.Kill(host))
	clustertest.Must(t, g.Run(t.Context(), host))
}

func (g *guarded) rules(t *testing.T, w *testbed.Writer) {
	g.ensureHostMode(t)
	for _, a := range []string{g.Addr("stranger"), "fd00:123::/64"} {
		g.MustRun(t, "n1", "firewall", "allow", "--yes", "tcp/9100", "from", a, "# of the test")
	}
	for _, h := range nodes {
		g.wantScan(t, "stranger", h, "9100")
	}
	if got := g.scanned(t, "desk", g.Addr("n2")); got != "2222" {
		t.Errorf("the rule for a stranger lets the desk in too: %q", got)
	}
	g.until(t, "n2 to show the witness's rule", func() error {
		if rules := strings.Join(g.firewall(t, "n2")["witness"].Rules, "\n"); !strings.Contains(rules, "allow tcp/9100 from "+g.Addr("stranger")+" # of the test") {
			return fmt.Errorf("its rules are %q", rules)
		}
		return nil
	})
	g.MustFail(t, "n1", []string{"firewall", "deny", "tcp/9100 from " + g.Addr("stranger")}, "contradicts", "leave one out")
	// A deny goes before what lets in, and is tried: it could shut somebody out.
	g.MustRun(t, "n1", "firewall", "deny", "--yes", "tcp/9000-9200", "from", g.v6("stranger"))
	g.MustRun(t, "n1", "firewall", "confirm")
	g.shuts(t, "stranger", g.v6("n1"), otherPort)
	g.opens(t, "stranger", g.Addr("n1"), otherPort)
	g.MustRun(t, "n1", "firewall", "deny", "--remove", "--yes", "tcp/9000-9200 from "+g.v6("stranger"))
	g.opens(t, "stranger", g.v6("n1"), otherPort)
	// A monitoring system outside of the clients' networks reaches what it reads, and no more.
	monitor := "tcp/8432 from " + g.Addr("stranger")
	g.MustRun(t, "n1", "firewall", "allow", "--yes", monitor, "# Prometheus")
	for _, h := range nodes {
		g.opens(t, "stranger", g.Addr(h), 8432)
	}
	if err := g.connects("stranger", g.Addr("n1"), 8404); err == nil {
		t.Error("the rule for 8432 opens 8404")
	}
	g.MustRun(t, "n1", "firewall", "allow", "--remove", "--yes", monitor, "# Prometheus")
	g.MustRun(t, "n1", "firewall", "confirm")
	g.shuts(t, "stranger", g.Addr("n1"), 8432)
	// Of one node alone.
	g.MustRun(t, "n1", "firewall", "allow", "--yes", "--node", "witness", "tcp/2222 from "+g.Addr("stranger"))
	g.opens(t, "stranger", g.Addr("witness"), sshPort)
	g.shuts(t, "stranger", g.Addr("n1"), sshPort)
	g.MustRun(t, "n1", "firewall", "apply", "--yes", "--remove", "allow tcp/9100 from "+g.Addr("stranger"), "--remove", "allow tcp/9100 from fd00:123::/64")
	g.MustRun(t, "n1", "firewall", "confirm")
	g.shuts(t, "stranger", g.v6("n1"), otherPort)
	g.shuts(t, "stranger", g.Addr("n2"), otherPort)
	g.MustRun(t, "n1", "firewall", "apply", "--yes", "--node", "witness", "--remove", "allow tcp/2222 from "+g.Addr("stranger"))
	g.MustRun(t, "n1", "firewall", "confirm")
	g.RequireNoClientErrors(t, w)
}

func (g *guarded) counted(t *testing.T, w *testbed.Writer) {
	g.ensureHostMode(t)
	for _, h := range []string{"n2", "witness"} {
		before := g.metrics(t, h)
		g.wantScan(t, "stranger", h, "")
		after := g.metrics(t, h)
		for _, name := range []string{`pgha_firewall_packets_total{rule="drop_host"}`, `pgha_firewall_packets_total{rule="drop_etcdpeer"}`, `pgha_firewall_bytes_total{rule="drop_api"}`} {
			if was, is := metric(t, before, name), metric(t, after, name); was < 0 || is <= was {
				t.Errorf("%s on %s: %v before the scan, %v after", name, h, was, is)
			}
		}
		if metric(t, after, "pgha_firewall_in_sync") != 1 || metric(t, after, "pgha_firewall_pending_confirm") != 0 {
			t.Errorf("metrics of %s: %s", h, after)
		}
	}
	// A port that no run before has left in the kernel's log.
	port := 10000 + rand.IntN(50000)
	wanted := fmt.Sprintf("DPT=%d ", port)
	g.until(t, "a dropped packet in the kernel's log", func() error {
		// The lab's hosts have network namespaces of their own: only where the kernel is told
		// to does it log for them. The firewall's own test needs that too, hence it stays on.
		if err := os.WriteFile("/proc/sys/net/netfilter/nf_log_all_netns", []byte("1"), 0); err != nil {
			return testbed.Permanent(err)
		}
		_ = g.connects("stranger", g.Addr("n1"), port)
		for line := range strings.Lines(kernelLog(t)) {
			if strings.Contains(line, "pgha-drop ") && strings.Contains(line, "SRC="+g.Addr("stranger")+" ") && strings.Contains(line, wanted) {
				t.Logf("the kernel has logged: %s", line)
				return nil
			}
		}
		return os.ErrNotExist
	})
	g.RequireNoClientErrors(t, w)
}

func (g *guarded) putBack(t *testing.T, w *testbed.Writer) {
	g.ensureHostMode(t)
	was := metric(t, g.metrics(t, "n1"), `pgha_firewall_reapplied_total{reason="drift"}`)
	for i := range 3 {
		g.run(t, "n1", "nft", "delete", "table", "inet", "pgha")
		// It counts once it was read back: until then the next deletion would meet that.
		g.until(t, "the table to be back", func() error {
			if is := metric(t, g.metrics(t, "n1"), `pgha_firewall_reapplied_total{reason="drift"}`); is < max(was, 0)+float64(i+1) {
				return fmt.Errorf("it was put back %v times, before %v", is, was)
			}
			return nil
		})
	}
	g.wantScan(t, "stranger", "n1", "")
	g.AwaitCondition(t, "n2", api.CodeFirewallDrift, "n1")
	g.RequireNoClientErrors(t, w)
	g.restart(t, "n1") // it tells for a while; a daemon that starts anew has seen nothing yet
}

func (g *guarded) offAndBack(t *testing.T, w *testbed.Writer) {
	g.ensureHostMode(t)
	g.MustRun(t, "n1", "firewall", "apply", "--mode", "off", "--yes")
	for _, h := range nodes {
		if out := g.run(t, h, "nft", "list", "tables"); strings.Contains(out, "inet pgha\n") {
			t.Errorf("off leaves the table on %s: %s", h, out)
		}
	}
	if err := g.connects("stranger", g.Addr("n2"), 2380); err != nil {
		t.Errorf("the firewall is off, and shut: %v", err)
	}
	g.MustRun(t, "n1", "firewall", "apply", "--mode", "ports", "--yes")
	g.wantScan(t, "stranger", "n2", openOnHost)
	g.MustRun(t, "n1", "config", "rollback", "--yes", "1")
	if s := g.firewall(t, "n1")["n1"]; len(s.Settings.Managers)+len(s.Settings.Rules) > 0 || s.Settings.Mode != config.FirewallPorts {
		t.Errorf("a rollback leaves %+v", s.Settings)
	}
	g.MustRun(t, "n1", "config", "set", "--yes", "clients=10.123.0.1/32")
	g.wantScan(t, "stranger", "n1", openOnHost)
	g.MustRun(t, "n1", "config", "set", "--yes", "clients="+g.Lab.Subnet().String()) // as it was
	g.RequireNoClientErrors(t, w)
}
