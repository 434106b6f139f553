//go:build full

package security

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// Expected results of scanPorts.
const (
	otherServicePorts  = "2222 9100"
	portsOpenToMembers = "2222 2380 5432 5433 5442 8008 8404 8405 8432 9100" // etcd's client port is loopback only
)

var nodes = []string{"n1", "n2", "witness"}

// TestFirewall changes the firewall under writes. Untrusted hosts must find pgha's ports blocked, a change that could lock out an
// operator must revert automatically, and the application must not notice any change.
func TestFirewall(t *testing.T) {
	g := &firewallSuite{Cluster: clustertest.Shared(t, bin)}
	g.Setup(t, g.prepare)
	g.Step(t, "ports", g.testPortsMode)
	g.Step(t, "refusals", g.testInvalidChanges)
	g.Step(t, "trial expires", g.testUnconfirmedTrial)
	g.Step(t, "trial is confirmed", g.testConfirmedTrial)
	g.Step(t, "rules", g.testCustomRules)
	g.Step(t, "counted and logged", g.testDropsCountedAndLogged)
	g.Step(t, "put back", g.testDriftRepaired)
	g.Step(t, "off and back", g.testDisableAndEnable)
}

func (g *firewallSuite) testPortsMode(t *testing.T, w *testbed.Writer) {
	for _, h := range nodes {
		g.checkOpenPorts(t, "stranger", h, otherServicePorts)
	}
	if got := g.scanPorts(t, "witness", g.Addr("n1")); got != portsOpenToMembers {
		t.Errorf("a member finds %q open on n1", got)
	}
	if got := g.scanPorts(t, "probe", g.Addr("n1")); got != "2222 5432 5433 8405 9100" {
		t.Errorf("the load balancer's probe finds %q open", got)
	}
	if got := g.scanPorts(t, "n1", g.Addr("witness")); got != "2222 2380 8432 9100" {
		t.Errorf("a member finds %q open on the witness", got)
	}
	g.RequireNoClientErrors(t, w)
}

func (g *firewallSuite) testInvalidChanges(t *testing.T, w *testbed.Writer) {
	before := g.configHistory(t)
	for _, c := range []struct{ args, wantTexts []string }{
		{[]string{"apply", "--mode", "all"}, []string{`"all" is not a valid mode`, "ports, host, off"}},
		{[]string{"apply"}, []string{"needs a change"}},
		{[]string{"apply", "--managers", "10.0.0.1/8"}, []string{"did you mean 10.0.0.0/8"}},
		{[]string{"apply", "--managers", "somewhere"}, []string{"not a network"}},
		{[]string{"apply", "--mode", "host", "--node", "n9"}, []string{`no node "n9"`, "n1, n2, witness"}},
		{[]string{"apply", "--mode", "host", "--confirm-within", "1s"}, []string{"from 10s to 1h"}},
		{[]string{"allow", "tcp/99999"}, []string{"99999 is out of range", "1 to 65535"}},
		{[]string{"allow", "tcp/9100-9000"}, []string{"runs backwards"}},
		{[]string{"allow", "9100"}, []string{"tcp/9100"}},
		{[]string{"allow", "tcp/9100", "from", "10.0.0.300"}, []string{"not a network"}},
		{[]string{"allow", "deny tcp/9100"}, []string{"begins with deny"}},
		{[]string{"allow"}, []string{"needs a RULE"}},
		{[]string{"allow", "--remove", "tcp/9100"}, []string{"there is no rule"}},
		// These rules would partition the cluster.
		{[]string{"deny", "tcp/2380"}, []string{"etcdpeer", "leave the port out"}},
		{[]string{"deny", "tcp/2000-3000 from 10.123.0.0/24"}, []string{"contains the member"}},
		{[]string{"deny", "tcp/8432 from " + g.Addr("n2")}, []string{"contains the member " + g.Addr("n2")}},
		{[]string{"confirm"}, []string{"nothing waits for a confirmation"}},
		{[]string{"cancel"}, []string{"nothing waits for a confirmation"}},
	} {
		g.MustFail(t, "n1", append([]string{"firewall"}, c.args...), c.wantTexts...)
	}
	g.MustFail(t, "witness", []string{"firewall", "apply", "--mode", "host"}, "run it on n1 or n2")
	g.MustFail(t, "n1", []string{"config", "set", "--yes", "firewall.mode=host"}, "could lock you out", "pgha firewall apply")
	g.MustFail(t, "n1", []string{"config", "set", "--yes", "firewall.rules=allow tcp/0"}, "port 0 is out of range")
	// These changes would lock out the current SSH session.
	g.requireSSHError(t, "desk", "n1", "desk", []string{"firewall", "apply", "--mode", "host", "--managers", "10.99.0.0/16"},
		"you are logged in from "+g.Addr("desk"), "--force")
	g.requireSSHError(t, "desk", "n1", "desk", []string{"firewall", "deny", "tcp/2222 from " + g.Addr("desk")},
		"you are logged in from "+g.Addr("desk"))
	if after := g.configHistory(t); after != before {
		t.Errorf("the settings were changed: %s, before %s", after, before)
	}
	for name, s := range g.firewallStates(t, "n1") {
		if s.Trial != nil || s.Settings.Mode != config.FirewallPorts {
			t.Errorf("%s has changed: %+v", name, s)
		}
	}
	g.RequireNoClientErrors(t, w)
}

func (g *firewallSuite) configHistory(t *testing.T) string {
	t.Helper()
	return g.MustRun(t, "n1", "config", "history", "--json")
}

func (g *firewallSuite) testUnconfirmedTrial(t *testing.T, w *testbed.Writer) {
	plan := g.mustSSH(t, "desk", "n1", "desk", "firewall", "plan", "--mode", "host", "--managers", g.Addr("desk"))
	for _, want := range []string{"firewall.mode: ports -> host", "n1:", "witness:", "+ ",
		"rolls it back unless it is confirmed", "Nothing was changed"} {
		if !strings.Contains(plan, want) {
			t.Errorf("the plan does not say %q:\n%s", want, plan)
		}
	}
	out := g.mustSSH(t, "desk", "n1", "desk", "firewall", "apply", "--mode", "host", "--managers",
		g.Addr("desk")+","+g.ipv6Addr("desk"), "--confirm-within", "10m", "--yes")
	if !strings.Contains(out, "pgha firewall confirm") {
		t.Errorf("apply says %s", out)
	}
	g.awaitMode(t, "n1", config.FirewallHost, true, nodes...)
	g.waitPortBlocked(t, "stranger", g.Addr("n2"), otherServicePort)
	g.waitPortBlocked(t, "stranger", g.ipv6Addr("n2"), sshPort)
	if err := g.tryConnect("desk", g.ipv6Addr("n2"), sshPort); err != nil {
		t.Errorf("the manager cannot reach SSH over IPv6: %v", err)
	}
	g.AwaitStatus(t, "n2", "status to tell of the trial", func(s api.Status) bool {
		return strings.Contains(strings.Join(s.ToDo, "\n"), "unless it is confirmed: pgha firewall confirm")
	})
	g.requireSSHError(t, "desk", "n1", "desk", []string{"firewall", "confirm"}, "proves nothing", "log in again")
	g.MustFail(t, "n2", []string{"firewall", "allow", "tcp/9100"}, "waits for its confirmation")
	g.MustRun(t, "n1", "firewall", "cancel")
	g.awaitMode(t, "n1", config.FirewallPorts, false, nodes...)
	// Let a short trial expire. The checks that are slow on a busy machine ran above.
	g.MustRun(t, "n2", "firewall", "apply", "--mode", "host", "--confirm-within", "20s", "--yes")
	g.awaitMode(t, "n1", config.FirewallPorts, false, nodes...)
	g.waitPortOpen(t, "stranger", g.Addr("n2"), otherServicePort)
	g.checkOpenPorts(t, "stranger", "witness", otherServicePorts)
	g.MustFail(t, "n1", []string{"firewall", "confirm"}, "was rolled back at", "apply it again")
	if s := g.firewallStates(t, "n1")["n1"]; !strings.Contains(s.Returned, "it was not confirmed within 20s") {
		t.Errorf("show says %q of the trial", s.Returned)
	}
	g.RequireNoClientErrors(t, w)
}

func (g *firewallSuite) testConfirmedTrial(t *testing.T, w *testbed.Writer) {
	g.mustSSH(t, "desk", "n1", "desk", "firewall", "apply", "--mode", "host", "--managers", g.Addr("desk")+","+g.ipv6Addr("desk"),
		"--confirm-within", "2m", "--yes")
	g.awaitMode(t, "n1", config.FirewallHost, true, nodes...)
	if out := g.mustSSH(t, "desk", "n2", "anew", "firewall", "confirm"); !strings.Contains(out, "Confirmed") {
		t.Errorf("confirm says %s", out)
	}
	g.awaitMode(t, "n1", config.FirewallHost, false, nodes...)
	g.RequireNoClientErrors(t, w)
	g.restartDaemon(t, "n1")
	g.AwaitHealthy(t)
	for _, h := range nodes {
		g.checkOpenPorts(t, "stranger", h, "")
	}
	g.checkOpenPorts(t, "desk", "n1", "2222")
	if got := g.scanPorts(t, "probe", g.Addr("n2")); got != "5432 5433 8405" {
		t.Errorf("the load balancer's probe finds %q open", got)
	}
	if got := g.scanPorts(t, "n1", g.Addr("witness")); got != "2380 8432" {
		t.Errorf("a member finds %q open on the witness", got)
	}
	boot, err := os.ReadFile(g.Host("n2").Path("/var/lib/pgha/firewall-boot.json"))
	if err != nil || !strings.Contains(string(boot), `"Mode": "host"`) {
		t.Errorf("nothing shuts the host from its next boot: %v\n%s", err, boot)
	}
}

// ensureHostMode puts all nodes in host mode with the desk as manager, unless an earlier scenario has done so.
func (g *firewallSuite) ensureHostMode(t *testing.T) {
	t.Helper()
	if g.firewallStates(t, "n1")["n1"].Settings.Mode == config.FirewallHost {
		return
	}
	g.MustRun(t, "n1", "firewall", "apply", "--mode", "host", "--managers", g.Addr("desk")+","+g.ipv6Addr("desk"),
		"--confirm-within", "10m", "--yes")
	g.MustRun(t, "n1", "firewall", "confirm")
	g.awaitMode(t, "n1", config.FirewallHost, false, nodes...)
}

// restartDaemon kills and restarts a host's daemon. On a busy machine this outlasts the write lease, so a failover and client
// errors are legitimate.
func (g *firewallSuite) restartDaemon(t *testing.T, host string) {
	t.Helper()
	clustertest.Must(t, g.Kill(host))
	clustertest.Must(t, g.Run(t.Context(), host))
}

func (g *firewallSuite) testCustomRules(t *testing.T, w *testbed.Writer) {
	g.ensureHostMode(t)
	for _, a := range []string{g.Addr("stranger"), "fd00:123::/64"} {
		g.MustRun(t, "n1", "firewall", "allow", "--yes", "tcp/9100", "from", a, "# of the test")
	}
	for _, h := range nodes {
		g.checkOpenPorts(t, "stranger", h, "9100")
	}
	if got := g.scanPorts(t, "desk", g.Addr("n2")); got != "2222" {
		t.Errorf("the rule for a stranger lets the desk in too: %q", got)
	}
	g.waitFor(t, "n2 to show the witness's rule", func() error {
		if rules := strings.Join(g.firewallStates(t, "n2")["witness"].Rules, "\n"); !strings.Contains(rules,
			"allow tcp/9100 from "+g.Addr("stranger")+" # of the test") {
			return fmt.Errorf("its rules are %q", rules)
		}
		return nil
	})
	g.MustFail(t, "n1", []string{"firewall", "deny", "tcp/9100 from " + g.Addr("stranger")}, "contradicts", "leave one out")
	// A deny rule takes precedence over allow rules, and needs confirmation because it could lock out an operator.
	g.MustRun(t, "n1", "firewall", "deny", "--yes", "tcp/9000-9200", "from", g.ipv6Addr("stranger"))
	g.MustRun(t, "n1", "firewall", "confirm")
	g.waitPortBlocked(t, "stranger", g.ipv6Addr("n1"), otherServicePort)
	g.waitPortOpen(t, "stranger", g.Addr("n1"), otherServicePort)
	g.MustRun(t, "n1", "firewall", "deny", "--remove", "--yes", "tcp/9000-9200 from "+g.ipv6Addr("stranger"))
	g.waitPortOpen(t, "stranger", g.ipv6Addr("n1"), otherServicePort)
	// A monitoring system outside the client networks reaches only the allowed port.
	monitor := "tcp/8432 from " + g.Addr("stranger")
	g.MustRun(t, "n1", "firewall", "allow", "--yes", monitor, "# Prometheus")
	for _, h := range nodes {
		g.waitPortOpen(t, "stranger", g.Addr(h), 8432)
	}
	if err := g.tryConnect("stranger", g.Addr("n1"), 8404); err == nil {
		t.Error("the rule for 8432 opens 8404")
	}
	g.MustRun(t, "n1", "firewall", "allow", "--remove", "--yes", monitor, "# Prometheus")
	g.MustRun(t, "n1", "firewall", "confirm")
	g.waitPortBlocked(t, "stranger", g.Addr("n1"), 8432)
	// A rule for a single node.
	g.MustRun(t, "n1", "firewall", "allow", "--yes", "--node", "witness", "tcp/2222 from "+g.Addr("stranger"))
	g.waitPortOpen(t, "stranger", g.Addr("witness"), sshPort)
	g.waitPortBlocked(t, "stranger", g.Addr("n1"), sshPort)
	g.MustRun(t, "n1", "firewall", "apply", "--yes", "--remove", "allow tcp/9100 from "+g.Addr("stranger"),
		"--remove", "allow tcp/9100 from fd00:123::/64")
	g.MustRun(t, "n1", "firewall", "confirm")
	g.waitPortBlocked(t, "stranger", g.ipv6Addr("n1"), otherServicePort)
	g.waitPortBlocked(t, "stranger", g.Addr("n2"), otherServicePort)
	g.MustRun(t, "n1", "firewall", "apply", "--yes", "--node", "witness", "--remove", "allow tcp/2222 from "+g.Addr("stranger"))
	g.MustRun(t, "n1", "firewall", "confirm")
	g.RequireNoClientErrors(t, w)
}

func (g *firewallSuite) testDropsCountedAndLogged(t *testing.T, w *testbed.Writer) {
	g.ensureHostMode(t)
	for _, h := range []string{"n2", "witness"} {
		before := g.scrapeMetrics(t, h)
		g.checkOpenPorts(t, "stranger", h, "")
		after := g.scrapeMetrics(t, h)
		for _, name := range []string{`pgha_firewall_packets_total{rule="drop_host"}`,
			`pgha_firewall_packets_total{rule="drop_etcdpeer"}`, `pgha_firewall_bytes_total{rule="drop_api"}`} {
			if previous, current := metricValue(t, before, name), metricValue(t, after, name); previous < 0 || current <= previous {
				t.Errorf("%s on %s: %v before the scan, %v after", name, h, previous, current)
			}
		}
		if metricValue(t, after, "pgha_firewall_in_sync") != 1 || metricValue(t, after, "pgha_firewall_pending_confirm") != 0 {
			t.Errorf("metrics of %s: %s", h, after)
		}
	}
	// Use a random port to avoid matching kernel log lines of earlier runs.
	port := 10000 + rand.IntN(50000)
	wanted := fmt.Sprintf("DPT=%d ", port)
	g.waitFor(t, "a dropped packet in the kernel's log", func() error {
		// Lab hosts have their own network namespaces, for which the kernel logs only with this setting. It stays on because the
		// firewall package's test needs it too.
		if err := os.WriteFile("/proc/sys/net/netfilter/nf_log_all_netns", []byte("1"), 0); err != nil {
			return testbed.Permanent(err)
		}
		_ = g.tryConnect("stranger", g.Addr("n1"), port)
		for line := range strings.Lines(readKernelLog(t)) {
			if strings.Contains(line, "pgha-drop ") && strings.Contains(line, "SRC="+g.Addr("stranger")+" ") &&
				strings.Contains(line, wanted) {
				t.Logf("the kernel has logged: %s", line)
				return nil
			}
		}
		return os.ErrNotExist
	})
	g.RequireNoClientErrors(t, w)
}

func (g *firewallSuite) testDriftRepaired(t *testing.T, w *testbed.Writer) {
	g.ensureHostMode(t)
	previous := metricValue(t, g.scrapeMetrics(t, "n1"), `pgha_firewall_reapplied_total{reason="drift"}`)
	for i := range 3 {
		g.run(t, "n1", "nft", "delete", "table", "inet", "pgha")
		// The counter increases after the daemon reads the table back. An earlier deletion would race with that read.
		g.waitFor(t, "the table to be back", func() error {
			if current := metricValue(t, g.scrapeMetrics(t, "n1"),
				`pgha_firewall_reapplied_total{reason="drift"}`); current < max(previous, 0)+float64(i+1) {
				return fmt.Errorf("it was put back %v times, before %v", current, previous)
			}
			return nil
		})
	}
	g.checkOpenPorts(t, "stranger", "n1", "")
	g.AwaitCondition(t, "n2", api.CodeFirewallDrift, "n1")
	g.RequireNoClientErrors(t, w)
	g.restartDaemon(t, "n1") // clears the drift warning, which would persist for a while
}

func (g *firewallSuite) testDisableAndEnable(t *testing.T, w *testbed.Writer) {
	g.ensureHostMode(t)
	g.MustRun(t, "n1", "firewall", "apply", "--mode", "off", "--yes")
	for _, h := range nodes {
		if out := g.run(t, h, "nft", "list", "tables"); strings.Contains(out, "inet pgha\n") {
			t.Errorf("off leaves the table on %s: %s", h, out)
		}
	}
	if err := g.tryConnect("stranger", g.Addr("n2"), 2380); err != nil {
		t.Errorf("the firewall is off, and shut: %v", err)
	}
	g.MustRun(t, "n1", "firewall", "apply", "--mode", "ports", "--yes")
	g.checkOpenPorts(t, "stranger", "n2", otherServicePorts)
	g.MustRun(t, "n1", "config", "rollback", "--yes", "1")
	if s := g.firewallStates(t, "n1")["n1"]; len(s.Settings.Managers)+len(s.Settings.Rules) > 0 || s.Settings.Mode != config.FirewallPorts {
		t.Errorf("a rollback leaves %+v", s.Settings)
	}
	g.MustRun(t, "n1", "config", "set", "--yes", "clients=10.123.0.1/32")
	g.checkOpenPorts(t, "stranger", "n1", otherServicePorts)
	g.MustRun(t, "n1", "config", "set", "--yes", "clients="+g.Lab.Subnet().String()) // restore the original value
	g.RequireNoClientErrors(t, w)
}
