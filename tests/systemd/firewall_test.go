//go:build full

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
	"pgha/internal/lab/testbed"
	"pgha/internal/model/config"
	"pgha/systemd"
	"pgha/tests/systemd/machine"
)

// bootedHost is a node of its own beside what a host has: services of the distribution
// and other firewalls, from one boot to the next.
type bootedHost struct {
	net   *machine.Net
	n1    *machine.Machine
	units map[string]string // the state of Debian's services before pgha; nil until they are installed

	// Preconditions that are already established on this machine.
	initialized, adopted, hostMode, hasUFW bool
}

func TestBootedHost(t *testing.T) {
	h := &bootedHost{}
	runScenarios(t, h.boot, []scenario{
		{"PostgreSQL with user data stays online", h.ensureServices, h.userDataStaysOnline},
		{"refused init restores Debian services", h.ensureServices, h.refusedInit},
		{"init stops Debian services", h.ensureServices, h.initStopsServices},
		{"reinstalled packages restart nothing", h.ensureNode, h.reinstall},
		{"reset restores Debian services", h.ensureNode, h.resetRestoresServices},
		{"nftables service while pgha runs", h.ensureAdopted, h.beside},
		{"nftables service while pgha is down", h.ensureAdopted, h.flushed},
		{"reboot in host mode", h.ensureHostMode, h.reboot},
		{"ufw advice and reload", h.ensureUFW, h.besideUFW},
		{"reboot with ufw", h.ensureUFW, h.rebootWithUFW},
		{"reset with ufw", h.ensureUFW, h.reset},
	})
}

func (h *bootedHost) boot(t *testing.T) []*machine.Machine {
	n := machine.Network(t)
	*h = bootedHost{net: n, n1: n.Boot(t, "n1")}
	if err := h.n1.Copy(bin, program); err != nil {
		t.Fatal(err)
	}
	return []*machine.Machine{h.n1}
}

const (
	portClients  = "5432" // where clients come in
	portReadOnly = "5433"
	portPeers    = "2380"
	portForeign  = "7000" // of another service of the host
)

// reaches connects from outside; a packet that is dropped has no answer.
func (h *bootedHost) reaches(t *testing.T, port string, limit time.Duration) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	conn, err := h.net.Dial(ctx, "tcp", net.JoinHostPort(h.n1.Addr(), port))
	if err == nil {
		_ = conn.Close()
	}
	return err
}

// opens waits until the port can be reached.
func (h *bootedHost) opens(t *testing.T, port string) {
	t.Helper()
	err := testbed.Until(within(t, 4*time.Minute), "port "+port+" to be open", func() error { return h.reaches(t, port, 2*time.Second) })
	if err != nil {
		t.Fatal(err)
	}
}

// shut tries the ports, of which others listen on each.
func (h *bootedHost) shut(t *testing.T, ports ...string) {
	t.Helper()
	for _, port := range ports {
		if err := h.reaches(t, port, 500*time.Millisecond); err == nil {
			t.Errorf("port %s is open", port)
		}
	}
}

// table lists pgha's table.
func (h *bootedHost) table(t *testing.T) string {
	t.Helper()
	out, err := h.n1.Run(t.Context(), "nft", "list", "table", "inet", "pgha")
	if err != nil {
		return ""
	}
	return out
}

// listen has programs of the host listen where pgha does not, being down.
func (h *bootedHost) listen(t *testing.T, ports ...string) {
	t.Helper()
	for _, port := range ports {
		must(t.Context(), t, h.n1, "systemd-run", "--quiet", "--collect", "--unit=listen-"+port, "python3", "-m", "http.server", port)
		err := testbed.Until(within(t, time.Minute), "a listener on port "+port, func() error {
			_, err := h.n1.Run(t.Context(), "bash", "-c", "true </dev/tcp/127.0.0.1/"+port)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func (h *bootedHost) unlisten(t *testing.T, ports ...string) {
	t.Helper()
	for _, port := range ports {
		must(t.Context(), t, h.n1, "systemctl", "stop", "listen-"+port)
	}
}

// others waits until pgha has found what ok accepts.
func (h *bootedHost) others(t *testing.T, what string, ok func([]api.OtherFirewall) bool) (found []api.OtherFirewall) {
	t.Helper()
	err := testbed.Until(within(t, 3*time.Minute), what, func() error {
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

// other finds a firewall by its name.
func other(all []api.OtherFirewall, name string) (o api.OtherFirewall, ok bool) {
	i := slices.IndexFunc(all, func(o api.OtherFirewall) bool { return o.Name == name })
	if i < 0 {
		return o, false
	}
	return all[i], true
}

// adopted is a database that lies where pgha's unit would not let it write by itself.
const adopted = "/pgdata/cluster/main"

// makeData makes a database to adopt.
func (h *bootedHost) makeData(ctx context.Context, t *testing.T) {
	t.Helper()
	must(ctx, t, h.n1, "sh", "-c", "mkdir -p /pgdata/cluster && chown postgres: /pgdata/cluster"+
		" && su postgres -c 'cd / && /usr/lib/postgresql/"+machine.Postgres()+"/bin/initdb -k -D "+adopted+"'")
}

// ensureAdopted provides a node with adopted data on a host that runs Debian's nftables.service.
func (h *bootedHost) ensureAdopted(t *testing.T) {
	t.Helper()
	if h.adopted {
		return
	}
	h.ensureServices(t)
	ctx := within(t, 10*time.Minute)
	if h.initialized {
		enter(ctx, t, h.n1, 0, "pgha", "reset", "--yes")
		h.initialized = false
	}
	h.makeData(ctx, t)
	aptInstall(ctx, t, h.n1, "nftables")
	if conf := must(ctx, t, h.n1, "cat", "/etc/nftables.conf"); !strings.Contains(conf, "flush ruleset") {
		t.Fatalf("Debian's file does not flush any more:\n%s", conf)
	}
	must(ctx, t, h.n1, "systemctl", "enable", "--now", "nftables")
	enter(ctx, t, h.n1, 0, "pgha", "init", "--yes", "--adopt", adopted)
	h.opens(t, portClients)
	h.adopted = true
}

// beside checks the sandbox of a node with adopted data, and that its firewall survives nftables.service.
func (h *bootedHost) beside(t *testing.T) {
	ctx := within(t, 10*time.Minute)
	s := waitStatus(t, h.n1, "the primary", func(s api.Status) bool { return s.Leader == "n1" })
	if d := cmp.Diff(levels(ctx, t, h.n1), s.Members[0].Confinement); d != "" {
		t.Errorf("children of a node with adopted data (-want +got):\n%s", d)
	}
	if out, err := in(ctx, t, h.n1, "touch "+adopted+"/../pgha-probe && rm "+adopted+"/../pgha-probe"); err != nil {
		t.Errorf("beside the adopted data nothing can be written to from the sandbox: %s", out)
	}
	h.opens(t, portClients)
	h.shut(t, portPeers)
	if got := unitStates(ctx, t, h.n1, systemd.FirewallUnitName); got != "enabled inactive" {
		t.Errorf("%s is %s", systemd.FirewallUnitName, got)
	}
	o, ok := other(h.others(t, "nftables.service to be found", func(all []api.OtherFirewall) bool {
		_, ok := other(all, "nftables.service")
		return ok
	}), "nftables.service")
	if !ok || !strings.Contains(o.What, "flush ruleset") || len(o.Blocks) > 0 {
		t.Errorf("nftables.service: %+v", o)
	}
	for _, verb := range []string{"restart", "reload", "stop", "start"} {
		must(ctx, t, h.n1, "systemctl", verb, "nftables")
		err := testbed.Until(within(t, 2*time.Minute), "the table after systemctl "+verb, func() error {
			if table := h.table(t); !strings.Contains(table, "set members4") {
				return fmt.Errorf("the table is %q", table)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		h.opens(t, portClients)
		h.shut(t, portPeers)
	}
}

// flushed has nftables.service empty nf_tables while no daemon can put its table
// back.
func (h *bootedHost) flushed(t *testing.T) {
	ctx := within(t, 5*time.Minute)
	must(ctx, t, h.n1, "systemctl", "disable", "--now", "pgha")
	h.listen(t, portReadOnly, portForeign)
	for _, verb := range []string{"restart", "reload", "stop", "start"} {
		must(ctx, t, h.n1, "systemctl", verb, "nftables")
		table := h.table(t)
		if !strings.Contains(table, "chain ours") || strings.Contains(table, "set members4") {
			t.Errorf("the table after systemctl %s is\n%s", verb, table)
		}
		h.shut(t, portReadOnly)
		if err := h.reaches(t, portForeign, time.Minute); err != nil {
			t.Errorf("another service of the host after systemctl %s: %v", verb, err)
		}
	}
	if got := unitStates(ctx, t, h.n1, "nftables.service"); got != "enabled active" {
		t.Errorf("nftables.service is %s", got)
	}
	// Nobody is shut out who has switched it off.
	must(ctx, t, h.n1, "mv", config.DefaultPaths().FirewallBoot(), "/root/kept")
	must(ctx, t, h.n1, "systemctl", "restart", "nftables")
	if table := h.table(t); table != "" {
		t.Errorf("there is a table without a policy:\n%s", table)
	}
	must(ctx, t, h.n1, "mv", "/root/kept", config.DefaultPaths().FirewallBoot())
	h.unlisten(t, portReadOnly, portForeign) // HAProxy needs the first
	must(ctx, t, h.n1, "systemctl", "enable", "--now", "pgha")
	waitStatus(t, h.n1, "the primary", func(s api.Status) bool { return s.Leader == "n1" })
	h.opens(t, portClients)
}

// ensureHostMode provides a node whose firewall also blocks another service, which listens on portForeign.
func (h *bootedHost) ensureHostMode(t *testing.T) {
	t.Helper()
	if h.hostMode {
		return
	}
	h.ensureAdopted(t)
	ctx := within(t, 8*time.Minute)
	h.listen(t, portForeign)
	h.opens(t, portForeign)
	enter(ctx, t, h.n1, 0, "pgha", "firewall", "apply", "--yes", "--mode", "host")
	enter(ctx, t, h.n1, 0, "pgha", "firewall", "confirm", "--yes", "--force")
	h.shut(t, portForeign)
	h.opens(t, portClients)
	err := testbed.Until(within(t, time.Minute), "the change to last for the next boot", func() error {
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

// reboot boots the host with pgha down, in the mode that shuts all of it.
func (h *bootedHost) reboot(t *testing.T) {
	ctx := within(t, 8*time.Minute)
	must(ctx, t, h.n1, "systemctl", "disable", "pgha")
	if err := h.n1.Reboot(ctx); err != nil {
		t.Fatal(err)
	}
	if got := unitStates(ctx, t, h.n1, systemd.FirewallUnitName); got != "enabled active" {
		t.Errorf("%s is %s", systemd.FirewallUnitName, got)
	}
	before := must(ctx, t, h.n1, "systemctl", "show", "--value", "--property=Before", systemd.FirewallUnitName)
	if !slices.Contains(strings.Fields(before), "network-pre.target") {
		t.Errorf("%s is before %s", systemd.FirewallUnitName, before)
	}
	h.listen(t, portReadOnly, portForeign)
	h.shut(t, portReadOnly, portForeign, portPeers)
	h.unlisten(t, portReadOnly)
	must(ctx, t, h.n1, "systemctl", "enable", "--now", "pgha")
	h.opens(t, portClients)
	h.shut(t, portForeign, portPeers)
}

// ensureUFW provides a node behind Debian's ufw, with the rules that pgha advises.
func (h *bootedHost) ensureUFW(t *testing.T) {
	t.Helper()
	if h.hasUFW {
		return
	}
	h.ensureHostMode(t)
	ctx := within(t, 8*time.Minute)
	must(ctx, t, h.n1, "systemctl", "disable", "--now", "nftables")
	aptInstall(ctx, t, h.n1, "ufw")
	must(ctx, t, h.n1, "ufw", "allow", "22/tcp")
	enter(ctx, t, h.n1, 0, "ufw", "--force", "enable")
	h.shut(t, portClients)
	found := h.others(t, "ufw to be found", func(all []api.OtherFirewall) bool {
		o, ok := other(all, "ufw")
		return ok && slices.Contains(o.Blocks, 5432) && slices.Contains(o.Blocks, 2380)
	})
	o, _ := other(found, "ufw")
	t.Logf("%s: %v\n%s", o.What, o.Blocks, o.Advice)
	enter(ctx, t, h.n1, 0, "sh", "-ec", o.Advice)
	h.hasUFW = true
}

// besideUFW checks that the advised rules admit clients, also after ufw is reloaded.
func (h *bootedHost) besideUFW(t *testing.T) {
	ctx := within(t, 8*time.Minute)
	h.opens(t, portClients)
	h.shut(t, portPeers, portForeign)
	h.others(t, "ufw to be in nobody's way", func(all []api.OtherFirewall) bool {
		o, ok := other(all, "ufw")
		return ok && len(o.Blocks) == 0
	})
	for _, args := range [][]string{{"ufw", "reload"}, {"systemctl", "restart", "ufw"}} {
		must(ctx, t, h.n1, args...)
		h.opens(t, portClients)
		h.shut(t, portPeers, portForeign)
	}
}

func (h *bootedHost) rebootWithUFW(t *testing.T) {
	ctx := within(t, 8*time.Minute)
	must(ctx, t, h.n1, "systemctl", "disable", "pgha")
	if err := h.n1.Reboot(ctx); err != nil {
		t.Fatal(err)
	}
	if out := must(ctx, t, h.n1, "ufw", "status"); !strings.Contains(out, "Status: active") {
		t.Errorf("ufw after the reboot:\n%s", out)
	}
	h.listen(t, portReadOnly, portForeign)
	h.shut(t, portReadOnly, portForeign)
	h.unlisten(t, portReadOnly)
	must(ctx, t, h.n1, "systemctl", "enable", "--now", "pgha")
	h.opens(t, portClients)
	h.shut(t, portForeign)
}

// reset leaves nothing of pgha's behind, and the others as they are.
func (h *bootedHost) reset(t *testing.T) {
	ctx := within(t, 5*time.Minute)
	enter(ctx, t, h.n1, 0, "pgha", "reset", "--yes")
	for _, path := range []string{systemd.FirewallUnitPath, systemd.FirewallDropInPath} {
		if out, err := h.n1.Run(ctx, "test", "!", "-e", path); err != nil {
			t.Errorf("%s is left: %v %s", path, err, out)
		}
	}
	if table := h.table(t); table != "" {
		t.Errorf("the table is left:\n%s", table)
	}
	if out := must(ctx, t, h.n1, "ufw", "status"); !strings.Contains(out, "Status: active") {
		t.Errorf("ufw after the reset:\n%s", out)
	}
}
