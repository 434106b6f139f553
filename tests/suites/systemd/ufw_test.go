//go:build full && extended

package systemd_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/host/firewall"
	"pgha/internal/ui/doctor"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/testbed"
)

// Further addresses of the witness's host, outside the cluster's network.
const newClientAddr, strangerAddr = "192.0.2.1", "192.0.2.129"

// ufwSuite runs the README's quick start on hosts that are set up like Ubuntu, with ufw enabled.
type ufwSuite struct{ clusterSuite }

func TestQuickStartWithUFW(t *testing.T) {
	s := &ufwSuite{}
	runScenarios(t, s.bootLikeUbuntu, []scenario{
		{"plan", nil, s.testPlan},
		{"init and join", s.ensureCluster, s.waitNoFirewallFinding},
		{"new client network and port", s.ensureCluster, s.testNewClients},
		{"firewall off", s.ensureCluster, s.testFirewallOff},
		{"ufw reset on the witness", s.ensureCluster, s.testUFWReset},
		{"heartbeats", s.ensureCluster, s.testHeartbeats},
		{"reset", s.ensureCluster, s.testReset},
	})
}

func (s *ufwSuite) bootLikeUbuntu(t *testing.T) []*machine.Machine {
	n := machine.NewNet(t)
	s.clusterSuite = clusterSuite{
		net: n, n1: n.BootLikeUbuntu(t, "n1", "24.04"), n2: n.BootLikeUbuntu(t, "n2", "24.04"),
		witness: n.BootLikeUbuntu(t, "witness", "26.04"),
	}
	for _, addr := range []string{newClientAddr, strangerAddr} {
		mustRun(t.Context(), t, s.witness, "ip", "address", "add", addr, "dev", "lo")
		mustRun(t.Context(), t, s.n1, "ip", "route", "add", addr, "via", s.witness.Addr())
	}
	return s.machines()
}

// connect connects to a port of n1 from an address of the witness's host.
func (s *ufwSuite) connect(t *testing.T, from, port string) (string, error) {
	t.Helper()
	return s.witness.Run(t.Context(), "python3", "-c",
		fmt.Sprintf("import socket; socket.create_connection((%q, %s), 0.5, (%q, 0))", s.n1.Addr(), port, from))
}

func (s *ufwSuite) waitAdmitted(t *testing.T, from, port string) {
	t.Helper()
	clustertest.Must(t, testbed.Until(timeoutContext(t, 3*time.Minute), "port "+port+" to admit "+from, func() error {
		_, err := s.connect(t, from, port)
		return err
	}))
}

func (s *ufwSuite) checkDropped(t *testing.T, from, port string) {
	t.Helper()
	if out, err := s.connect(t, from, port); !strings.Contains(out, "timed out") {
		t.Errorf("port %s from %s: error %v, want a timeout\n%s", port, from, err, out)
	}
}

func (s *ufwSuite) waitShell(t *testing.T, m *machine.Machine, script string) {
	t.Helper()
	ctx := timeoutContext(t, 3*time.Minute)
	clustertest.Must(t, testbed.Until(ctx, script, func() error {
		_, err := m.Run(ctx, "sh", "-c", script)
		return err
	}))
}

func (s *ufwSuite) waitNoFirewallFinding(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	waitStatusCommand(ctx, t, s.n1, api.Healthy)
	clustertest.Must(t, testbed.Until(ctx, "pgha doctor to have no firewall finding", func() error {
		out, _ := s.n1.Run(ctx, "pgha", "doctor", "--json") // the exit status reflects the worst finding
		var r doctor.Report
		if err := json.Unmarshal([]byte(out[max(0, strings.Index(out, "{")):]), &r); err != nil {
			return err
		}
		if slices.ContainsFunc(r.Findings, func(f doctor.Finding) bool { return strings.Contains(f.ID, "firewall") }) {
			return fmt.Errorf("found %+v", r.Findings)
		}
		return nil
	}))
}

func (s *ufwSuite) testPlan(t *testing.T) {
	ctx := timeoutContext(t, 3*time.Minute)
	clustertest.Must(t, s.n1.Copy(bin, installPath))
	if out := runLogged(ctx, t, s.n1, 0, "pgha", "init", "--dry-run"); !strings.Contains(out, "adds a rule to ufw") {
		t.Error("the plan does not name the change to ufw")
	}
	mustRun(ctx, t, s.n1, "diff", "/usr/share/ufw/iptables/after.rules", "/etc/ufw/after.rules")
}

func (s *ufwSuite) testNewClients(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	s.checkDropped(t, newClientAddr, portClients)
	runLogged(ctx, t, s.n1, 0, "pgha", "config", "set", "--yes", "clients+=192.0.2.0/25", "direct_port=5434")
	s.waitAdmitted(t, newClientAddr, portClients)
	s.waitAdmitted(t, newClientAddr, "5434")
	s.checkDropped(t, newClientAddr, portPeers)
	s.checkDropped(t, strangerAddr, portClients)

	mustRun(ctx, t, s.n1, "ufw", "deny", "from", newClientAddr, "to", "any", "port", portReadOnly)
	mustRun(ctx, t, s.n1, "ufw", "reload")
	s.waitAdmitted(t, newClientAddr, portClients)
	s.checkDropped(t, newClientAddr, portReadOnly)
}

// testFirewallOff checks that pgha's rule opens nothing without pgha's table, and that doctor's commands work as printed.
func (s *ufwSuite) testFirewallOff(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	out := runLogged(ctx, t, s.n1, 0, "pgha", "firewall", "apply", "--yes", "--node", "n1", "--mode", "off")
	if !strings.Contains(out, "ufw") {
		t.Error("the change does not warn about ufw")
	}
	s.waitShell(t, s.n1, "pgha doctor | grep '; ufw allow' | grep -o 'ufw allow.*' >/root/advice")
	s.checkDropped(t, strangerAddr, portClients)
	if out := runLogged(ctx, t, s.n1, 0, "sh", "-ex", "/root/advice"); !strings.Contains(out, "proto udp") {
		t.Error("the commands do not allow heartbeats")
	}
	s.waitAdmitted(t, s.witness.Addr(), portPeers)
	s.waitShell(t, s.n1, "pgha firewall show >/root/shown && ! grep blocks /root/shown")
	waitHealthy(t, s.n1)
	runLogged(ctx, t, s.n1, 0, "pgha", "firewall", "apply", "--yes", "--node", "n1", "--mode", "ports")
	mustRun(ctx, t, s.n1, "sh", "-c", "sed 's/ufw allow/ufw delete allow/g' /root/advice | sh -e")
}

// testUFWReset checks that the daemon restores the rule from the tightest sandbox.
func (s *ufwSuite) testUFWReset(t *testing.T) {
	mustRun(t.Context(), t, s.witness, "sh", "-c", "ufw --force reset && ufw --force enable")
	s.waitShell(t, s.n1, "timeout 2 bash -c 'true </dev/tcp/"+s.witness.Addr()+"/"+portPeers+"'")
	s.waitNoFirewallFinding(t)
}

// testHeartbeats uses the profile instant, because only then does the status show heartbeat replies.
func (s *ufwSuite) testHeartbeats(t *testing.T) {
	s.waitShell(t, s.n1, "pgha config set --yes profile=instant")
	waitStatus(t, s.n1, "heartbeat replies", func(s api.Status) bool { return s.Gate != nil && s.Gate.Contact > 0 })
}

func (s *ufwSuite) testReset(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	countRules := func() int {
		rules := mustRun(ctx, t, s.witness, "sh", "-c", "iptables -S && ip6tables -S")
		return strings.Count(rules, fmt.Sprintf("%#x", firewall.AdmittedMark))
	}
	runLogged(ctx, t, s.witness, 0, "pgha", "firewall", "ufw")
	if countRules() < 2 {
		t.Error("the rule is not loaded for both IPv4 and IPv6")
	}
	runLogged(ctx, t, s.witness, 0, "pgha", "reset", "--yes", "--force")
	if n := countRules(); n != 0 {
		t.Errorf("%d rules are still loaded", n)
	}
	for _, file := range []string{"after.rules", "after6.rules"} {
		mustRun(ctx, t, s.witness, "diff", "/usr/share/ufw/iptables/"+file, "/etc/ufw/"+file)
	}
}
