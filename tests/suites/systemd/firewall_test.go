//go:build full && extended

package systemd_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/systemd"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/testbed"
)

// singleHostSuite tests how a single node coexists with Debian's services and other firewalls, across reboots.
type singleHostSuite struct {
	net   *machine.Net
	n1    *machine.Machine
	units map[string]string // the state of Debian's services before pgha; nil until they are installed

	// Preconditions that are already established on this machine.
	initialized, adopted, hostMode, hasUFW bool
}

func TestBootedHost(t *testing.T) {
	h := &singleHostSuite{}
	runScenarios(t, h.boot, []scenario{
		{"PostgreSQL with user data stays online", h.ensureServices, h.testUserDataStaysOnline},
		{"refused init restores Debian services", h.ensureServices, h.testRefusedInit},
		{"init stops Debian services", h.ensureServices, h.testInitStopsServices},
		{"reinstalled packages restart nothing", h.ensureNode, h.testPackageReinstall},
		{"reset restores Debian services", h.ensureNode, h.testResetRestoresServices},
		{"nftables service while pgha runs", h.ensureAdopted, h.testNftablesWithDaemon},
		{"nftables service while pgha is down", h.ensureAdopted, h.testNftablesWithoutDaemon},
		{"reboot in host mode", h.ensureHostMode, h.testRebootInHostMode},
		{"ufw enabled later and reloaded", h.ensureUFW, h.testUFWReload},
		{"reboot with ufw", h.ensureUFW, h.testRebootWithUFW},
		{"reset with ufw", h.ensureUFW, h.testResetWithUFW},
	})
}

func (h *singleHostSuite) boot(t *testing.T) []*machine.Machine {
	n := machine.NewNet(t)
	*h = singleHostSuite{net: n, n1: n.Boot(t, "n1")}
	if err := h.n1.Copy(bin, installPath); err != nil {
		t.Fatal(err)
	}
	return []*machine.Machine{h.n1}
}

const (
	portClients      = "5432"
	portReadOnly     = "5433"
	portPeers        = "2380"
	portOtherService = "7000"
)

// tryConnect connects from outside the host. A blocked port causes a timeout.
func (h *singleHostSuite) tryConnect(t *testing.T, port string, timeout time.Duration) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	conn, err := h.net.Dial(ctx, "tcp", net.JoinHostPort(h.n1.Addr(), port))
	if err == nil {
		_ = conn.Close()
	}
	return err
}

func (h *singleHostSuite) waitPortOpen(t *testing.T, port string) {
	t.Helper()
	err := testbed.Until(timeoutContext(t, 4*time.Minute), "port "+port+" to be open",
		func() error { return h.tryConnect(t, port, 2*time.Second) })
	if err != nil {
		t.Fatal(err)
	}
}

// checkPortsBlocked fails the test if any of the ports is reachable. Each port must have a listener.
func (h *singleHostSuite) checkPortsBlocked(t *testing.T, ports ...string) {
	t.Helper()
	for _, port := range ports {
		if err := h.tryConnect(t, port, 500*time.Millisecond); err == nil {
			t.Errorf("port %s is open", port)
		}
	}
}

// listNftTable returns pgha's nftables table, or "" if it cannot be listed.
func (h *singleHostSuite) listNftTable(t *testing.T) string {
	t.Helper()
	out, err := h.n1.Run(t.Context(), "nft", "list", "table", "inet", "pgha")
	if err != nil {
		return ""
	}
	return out
}

// startListeners starts dummy servers on ports that pgha is not listening on.
func (h *singleHostSuite) startListeners(t *testing.T, ports ...string) {
	t.Helper()
	for _, port := range ports {
		mustRun(t.Context(), t, h.n1, "systemd-run", "--quiet", "--collect", "--unit=listen-"+port, "python3", "-m", "http.server", port)
		err := testbed.Until(timeoutContext(t, time.Minute), "a listener on port "+port, func() error {
			_, err := h.n1.Run(t.Context(), "bash", "-c", "true </dev/tcp/127.0.0.1/"+port)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func (h *singleHostSuite) stopListeners(t *testing.T, ports ...string) {
	t.Helper()
	for _, port := range ports {
		mustRun(t.Context(), t, h.n1, "systemctl", "stop", "listen-"+port)
	}
}

// waitForOtherFirewalls waits until ok accepts the other firewalls that pgha has detected.
func (h *singleHostSuite) waitForOtherFirewalls(
	t *testing.T, description string, ok func([]api.OtherFirewall) bool,
) (found []api.OtherFirewall) {
	t.Helper()
	err := testbed.Until(timeoutContext(t, 3*time.Minute), description, func() error {
		out, err := h.n1.Run(t.Context(), "pgha", "firewall", "show", "--json")
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		var view api.FirewallView
		if err := json.Unmarshal([]byte(out), &view); err != nil {
			return err
		}
		found = view.Nodes[0].Others
		if !ok(found) {
			return fmt.Errorf("found %+v", found)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func findFirewall(all []api.OtherFirewall, name string) (o api.OtherFirewall, ok bool) {
	i := slices.IndexFunc(all, func(o api.OtherFirewall) bool { return o.Name == name })
	if i < 0 {
		return o, false
	}
	return all[i], true
}

// adoptedDataDir is outside the paths that pgha's unit may write to by default.
const adoptedDataDir = "/pgdata/cluster/main"

func (h *singleHostSuite) initAdoptedData(ctx context.Context, t *testing.T) {
	t.Helper()
	mustRun(ctx, t, h.n1, "sh", "-c", "mkdir -p /pgdata/cluster && chown postgres: /pgdata/cluster"+
		" && su postgres -c 'cd / && /usr/lib/postgresql/"+machine.PostgresMajor()+"/bin/initdb -k -D "+adoptedDataDir+"'")
}

// ensureAdopted provides a node with adopted data on a host that runs Debian's nftables.service.
func (h *singleHostSuite) ensureAdopted(t *testing.T) {
	t.Helper()
	if h.adopted {
		return
	}
	h.ensureServices(t)
	ctx := timeoutContext(t, 10*time.Minute)
	if h.initialized {
		runLogged(ctx, t, h.n1, 0, "pgha", "reset", "--yes")
		h.initialized = false
	}
	h.initAdoptedData(ctx, t)
	aptInstall(ctx, t, h.n1, "nftables")
	if conf := mustRun(ctx, t, h.n1, "cat", "/etc/nftables.conf"); !strings.Contains(conf, "flush ruleset") {
		t.Fatalf("Debian's file does not flush any more:\n%s", conf)
	}
	mustRun(ctx, t, h.n1, "systemctl", "enable", "--now", "nftables")
	runLogged(ctx, t, h.n1, 0, "pgha", "init", "--yes", "--adopt", adoptedDataDir)
	h.waitPortOpen(t, portClients)
	h.adopted = true
}

// testNftablesWithDaemon checks the sandbox of a node with adopted data, and that its firewall survives nftables.service.
func (h *singleHostSuite) testNftablesWithDaemon(t *testing.T) {
	ctx := timeoutContext(t, 10*time.Minute)
	s := waitStatus(t, h.n1, "the primary", func(s api.Status) bool { return s.Leader == "n1" })
	if d := cmp.Diff(expectedConfinement(ctx, t, h.n1), s.Members[0].Confinement); d != "" {
		t.Errorf("children of a node with adopted data (-want +got):\n%s", d)
	}
	if out, err := runInSandbox(ctx, t, h.n1, "touch "+adoptedDataDir+"/../pgha-probe && rm "+adoptedDataDir+"/../pgha-probe"); err != nil {
		t.Errorf("beside the adopted data nothing can be written to from the sandbox: %s", out)
	}
	h.waitPortOpen(t, portClients)
	h.checkPortsBlocked(t, portPeers)
	if got := unitStates(ctx, t, h.n1, systemd.FirewallUnitName); got != "enabled inactive" {
		t.Errorf("%s is %s", systemd.FirewallUnitName, got)
	}
	o, ok := findFirewall(h.waitForOtherFirewalls(t, "nftables.service to be found", func(all []api.OtherFirewall) bool {
		_, ok := findFirewall(all, "nftables.service")
		return ok
	}), "nftables.service")
	if !ok || !strings.Contains(o.What, "flush ruleset") || len(o.Blocks) > 0 {
		t.Errorf("nftables.service: %+v", o)
	}
	for _, verb := range []string{"restart", "reload", "stop", "start"} {
		mustRun(ctx, t, h.n1, "systemctl", verb, "nftables")
		err := testbed.Until(timeoutContext(t, 2*time.Minute), "the table after systemctl "+verb, func() error {
			if table := h.listNftTable(t); !strings.Contains(table, "set members4") {
				return fmt.Errorf("the table is %q", table)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		h.waitPortOpen(t, portClients)
		h.checkPortsBlocked(t, portPeers)
	}
}

// testNftablesWithoutDaemon lets nftables.service flush the ruleset while no daemon can restore pgha's table.
func (h *singleHostSuite) testNftablesWithoutDaemon(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	mustRun(ctx, t, h.n1, "systemctl", "disable", "--now", "pgha")
	h.startListeners(t, portReadOnly, portOtherService)
	for _, verb := range []string{"restart", "reload", "stop", "start"} {
		mustRun(ctx, t, h.n1, "systemctl", verb, "nftables")
		table := h.listNftTable(t)
		if !strings.Contains(table, "chain ours") || strings.Contains(table, "set members4") {
			t.Errorf("the table after systemctl %s is\n%s", verb, table)
		}
		h.checkPortsBlocked(t, portReadOnly)
		if err := h.tryConnect(t, portOtherService, time.Minute); err != nil {
			t.Errorf("another service of the host after systemctl %s: %v", verb, err)
		}
	}
	if got := unitStates(ctx, t, h.n1, "nftables.service"); got != "enabled active" {
		t.Errorf("nftables.service is %s", got)
	}
	// With the firewall disabled, no table may be loaded.
	mustRun(ctx, t, h.n1, "mv", config.DefaultPaths().FirewallBoot(), "/root/kept")
	mustRun(ctx, t, h.n1, "systemctl", "restart", "nftables")
	if table := h.listNftTable(t); table != "" {
		t.Errorf("there is a table without a policy:\n%s", table)
	}
	mustRun(ctx, t, h.n1, "mv", "/root/kept", config.DefaultPaths().FirewallBoot())
	h.stopListeners(t, portReadOnly, portOtherService) // HAProxy needs portReadOnly
	mustRun(ctx, t, h.n1, "systemctl", "enable", "--now", "pgha")
	waitStatus(t, h.n1, "the primary", func(s api.Status) bool { return s.Leader == "n1" })
	h.waitPortOpen(t, portClients)
}

// ensureHostMode provides a node whose firewall also blocks another service, which listens on portOtherService.
func (h *singleHostSuite) ensureHostMode(t *testing.T) {
	t.Helper()
	if h.hostMode {
		return
	}
	h.ensureAdopted(t)
	ctx := timeoutContext(t, 8*time.Minute)
	h.startListeners(t, portOtherService)
	h.waitPortOpen(t, portOtherService)
	runLogged(ctx, t, h.n1, 0, "pgha", "firewall", "apply", "--yes", "--mode", "host")
	runLogged(ctx, t, h.n1, 0, "pgha", "firewall", "confirm", "--yes", "--force")
	h.checkPortsBlocked(t, portOtherService)
	h.waitPortOpen(t, portClients)
	err := testbed.Until(timeoutContext(t, time.Minute), "the change to last for the next boot", func() error {
		out, err := h.n1.Run(ctx, "grep", `"Mode": "host"`, config.DefaultPaths().FirewallBoot())
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	h.hostMode = true
}

// testRebootInHostMode checks that host mode blocks all ports after a reboot, even with the daemon disabled.
func (h *singleHostSuite) testRebootInHostMode(t *testing.T) {
	ctx := timeoutContext(t, 8*time.Minute)
	mustRun(ctx, t, h.n1, "systemctl", "disable", "pgha")
	if err := h.n1.Reboot(ctx); err != nil {
		t.Fatal(err)
	}
	if got := unitStates(ctx, t, h.n1, systemd.FirewallUnitName); got != "enabled active" {
		t.Errorf("%s is %s", systemd.FirewallUnitName, got)
	}
	before := mustRun(ctx, t, h.n1, "systemctl", "show", "--value", "--property=Before", systemd.FirewallUnitName)
	if !slices.Contains(strings.Fields(before), "network-pre.target") {
		t.Errorf("%s is before %s", systemd.FirewallUnitName, before)
	}
	h.startListeners(t, portReadOnly, portOtherService)
	h.checkPortsBlocked(t, portReadOnly, portOtherService, portPeers)
	h.stopListeners(t, portReadOnly)
	mustRun(ctx, t, h.n1, "systemctl", "enable", "--now", "pgha")
	h.waitPortOpen(t, portClients)
	h.checkPortsBlocked(t, portOtherService, portPeers)
}

// ensureUFW provides a node behind Debian's ufw, which is installed and enabled after the node.
func (h *singleHostSuite) ensureUFW(t *testing.T) {
	t.Helper()
	if h.hasUFW {
		return
	}
	h.ensureHostMode(t)
	ctx := timeoutContext(t, 8*time.Minute)
	mustRun(ctx, t, h.n1, "systemctl", "disable", "--now", "nftables")
	aptInstall(ctx, t, h.n1, "ufw")
	mustRun(ctx, t, h.n1, "ufw", "allow", "22/tcp")
	runLogged(ctx, t, h.n1, 0, "ufw", "--force", "enable")
	h.waitPortOpen(t, portClients)
	h.hasUFW = true
}

// testUFWReload checks that ufw admits clients, also after ufw is reloaded.
func (h *singleHostSuite) testUFWReload(t *testing.T) {
	ctx := timeoutContext(t, 8*time.Minute)
	h.waitPortOpen(t, portClients)
	h.checkPortsBlocked(t, portPeers, portOtherService)
	h.waitForOtherFirewalls(t, "ufw to be in nobody's way", func(all []api.OtherFirewall) bool {
		o, ok := findFirewall(all, "ufw")
		return ok && len(o.Blocks) == 0
	})
	for _, args := range [][]string{{"ufw", "reload"}, {"systemctl", "restart", "ufw"}} {
		mustRun(ctx, t, h.n1, args...)
		h.waitPortOpen(t, portClients)
		h.checkPortsBlocked(t, portPeers, portOtherService)
	}
}

func (h *singleHostSuite) testRebootWithUFW(t *testing.T) {
	ctx := timeoutContext(t, 8*time.Minute)
	mustRun(ctx, t, h.n1, "systemctl", "disable", "pgha")
	if err := h.n1.Reboot(ctx); err != nil {
		t.Fatal(err)
	}
	if out := mustRun(ctx, t, h.n1, "ufw", "status"); !strings.Contains(out, "Status: active") {
		t.Errorf("ufw after the reboot:\n%s", out)
	}
	h.startListeners(t, portReadOnly, portOtherService)
	h.checkPortsBlocked(t, portReadOnly, portOtherService)
	h.stopListeners(t, portReadOnly)
	mustRun(ctx, t, h.n1, "systemctl", "enable", "--now", "pgha")
	h.waitPortOpen(t, portClients)
	h.checkPortsBlocked(t, portOtherService)
}

// testResetWithUFW checks that reset removes pgha's firewall and leaves ufw active.
func (h *singleHostSuite) testResetWithUFW(t *testing.T) {
	ctx := timeoutContext(t, 5*time.Minute)
	runLogged(ctx, t, h.n1, 0, "pgha", "reset", "--yes")
	for _, path := range []string{systemd.FirewallUnitPath, systemd.FirewallDropInPath} {
		if out, err := h.n1.Run(ctx, "test", "!", "-e", path); err != nil {
			t.Errorf("%s is left: %v %s", path, err, out)
		}
	}
	if table := h.listNftTable(t); table != "" {
		t.Errorf("the table is left:\n%s", table)
	}
	if out := mustRun(ctx, t, h.n1, "ufw", "status"); !strings.Contains(out, "Status: active") {
		t.Errorf("ufw after the reset:\n%s", out)
	}
}
