package firewall

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/google/nftables"
)

// Other is another firewall on this host.
type Other struct {
	// Name is a short name: "ufw", "firewalld", "docker", "nftables.service",
	// "iptables-persistent", "iptables-legacy", or "table" with its family and name.
	Name string
	// Description summarizes the finding in one sentence.
	Description string
	// BlockedPorts lists, sorted, the policy's ports that this firewall is known to block for a member. Ports that may be open to
	// all members are omitted. pgha's table cannot override the block, because packets must pass every firewall.
	BlockedPorts []uint16
	// BlocksHeartbeat is set if this firewall is known to block UDP from a member to the API port.
	BlocksHeartbeat bool
	// Outgoing is set if the firewall drops what this host sends: connections to those ports of the members, or replies from its own.
	Outgoing bool
	// Advice holds the remedy, with one exact command per line.
	Advice string

	chain string // the first chain that blocks a port, or else the first one
}

// Command returns the advice as one shell command, and whether a reboot undoes it.
func (o Other) Command() (command string, isTemporary bool) {
	commands, isTemporary := strings.CutSuffix(o.Advice, "\n"+persistHint)
	return strings.ReplaceAll(commands, "\n", " && "), isTemporary
}

// DetectOthers finds this host's other firewalls and the ports they block for the members of p. It is read-only and requires root.
func DetectOthers(ctx context.Context, p Policy, localAddr netip.Addr, opts ...Option) ([]Other, error) {
	f := &Firewall{}
	for _, opt := range opts {
		opt(f)
	}
	var found foreignRuleset
	err := f.transaction(ctx, func(conn *nftables.Conn) (err error) {
		found, err = readForeign(conn, p.Members)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read other firewalls: %w", err)
	}
	return identifyOthers(found, p, localAddr, "/")
}

// identifyOthers identifies firewalls by their tables and by the files below root.
func identifyOthers(found foreignRuleset, p Policy, localAddr netip.Addr, root string) ([]Other, error) {
	h := detector{p: p, localAddr: localAddr, root: root, persistent: isUnitEnabled(root, "netfilter-persistent.service")}
	var others []Other
	add := func(o Other) {
		slices.Sort(o.BlockedPorts)
		o.BlockedPorts = slices.Compact(o.BlockedPorts)
		if i := slices.IndexFunc(others, func(a Other) bool { return a.Name == o.Name && a.Outgoing == o.Outgoing }); i >= 0 {
			if len(others[i].BlockedPorts) == 0 && len(o.BlockedPorts) > 0 {
				others[i].chain = o.chain
			}
			others[i].BlockedPorts = slices.Compact(slices.Sorted(slices.Values(append(others[i].BlockedPorts, o.BlockedPorts...))))
			others[i].BlocksHeartbeat = others[i].BlocksHeartbeat || o.BlocksHeartbeat
			return
		}
		others = append(others, o)
	}
	for _, c := range found.chains {
		if strings.HasPrefix(c.name, "DOCKER") {
			add(Other{Name: "docker", Description: "docker publishes container ports: that traffic is forwarded, " +
				"and pgha's firewall only filters traffic to the host itself"})
		}
		if c.outgoing {
			if blocked := h.blockedOutgoing(c); len(blocked) > 0 {
				description := fmt.Sprintf("chain %s in table %s drops packets that this host sends", c.name, c.table)
				add(Other{Name: h.owner(c, found), Description: description, BlockedPorts: blocked, Outgoing: true, chain: c.name})
			}
		}
		if !c.base {
			continue
		}
		blocked, heartbeat := h.blockedPorts(c)
		name := h.owner(c, found)
		if len(blocked) > 0 || heartbeat || c.defaultDrop || name == nameUFW || name == nameFirewalld {
			add(Other{Name: name, Description: h.describe(name, c), BlockedPorts: blocked, BlocksHeartbeat: heartbeat, chain: c.name})
		}
	}
	if err := h.detectFromFiles(add); err != nil {
		return nil, fmt.Errorf("read other firewalls: %w", err)
	}
	for i := range others {
		others[i].Advice = h.advice(others[i])
	}
	return others, nil
}

const (
	nameUFW        = "ufw"
	nameFirewalld  = "firewalld"
	nameDocker     = "docker"
	nameService    = "nftables.service"
	namePersistent = "iptables-persistent"
	nameLegacy     = "iptables-legacy"
	nameTable      = "table "
)

// detector holds the inputs of the search for other firewalls.
type detector struct {
	p          Policy
	localAddr  netip.Addr
	root       string
	persistent bool
}

// blockedPorts returns the ports that the chain blocks for a member that needs them, or for all sources, and whether it blocks
// heartbeats. It ignores address families that the cluster does not use.
func (d detector) blockedPorts(c foreignChain) (ports []uint16, heartbeat bool) {
	var from []netip.Addr
	for _, v6 := range []bool{false, true} {
		if v6 && c.table.family == nftables.TableFamilyIPv4 || !v6 && c.table.family == nftables.TableFamilyIPv6 {
			continue
		}
		for _, r := range hostRanges(d.p.Members, v6) {
			from = append(from, r.first)
		}
	}
	if localAddr := d.localAddr.Unmap(); len(from) == 1 && from[0] == localAddr {
		from[0] = netip.Addr{} // sole member: future members may have any address
	} else { // this host reaches itself through lo
		from = slices.DeleteFunc(from, func(a netip.Addr) bool { return a == localAddr })
	}
	if len(from) == 0 {
		return nil, false
	}
	marked := d.p.Mark && d.p.Mode != ModeOff
	for _, n := range d.p.Ports.all() {
		drops := func(a netip.Addr) bool { return c.blocks(packet{port: n.port, from: a, marked: marked}) }
		var blocked bool
		switch n.port {
		case d.p.Ports.EtcdClient: // listens on loopback only
			blocked = c.table.family != nftables.TableFamilyIPv6 && c.blocks(packet{port: n.port, from: localhost, marked: marked})
		case d.p.Ports.EtcdPeer, d.p.Ports.API: // used by every member
			blocked = slices.ContainsFunc(from, drops)
		case d.p.Ports.Postgres, d.p.Ports.Patroni: // not used by a witness
			blocked = !slices.ContainsFunc(from, func(a netip.Addr) bool { return !drops(a) })
		default: // not used by members
			blocked = drops(netip.Addr{})
		}
		if blocked {
			ports = append(ports, n.port)
		}
	}
	return ports, d.p.Ports.API != 0 && slices.ContainsFunc(from, func(a netip.Addr) bool {
		return c.blocks(packet{port: d.p.Ports.API, from: a, udp: true, marked: marked})
	})
}

// owner returns the name of the firewall that a base chain belongs to.
func (d detector) owner(c foreignChain, found foreignRuleset) string {
	has := func(prefixes ...string) bool {
		return slices.ContainsFunc(found.chains, func(o foreignChain) bool {
			return o.table == c.table && slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(o.name, p) })
		})
	}
	switch {
	case c.table.name == "firewalld":
		return nameFirewalld
	case has("ufw-", "ufw6-"):
		return nameUFW
	case d.persistent && c.table.family != nftables.TableFamilyINet && c.name == strings.ToUpper(c.name):
		return namePersistent // iptables chains have upper-case names
	}
	return nameTable + c.table.String()
}

func (d detector) describe(name string, c foreignChain) string {
	switch name {
	case nameUFW:
		if defaults, _ := d.readFile("etc/default/ufw"); denyOutgoingPattern.MatchString(defaults) { // only a hint
			return "ufw is active and denies outgoing traffic by default: each other node needs the rule ufw allow out to ADDRESS"
		}
		if d.p.Mark && d.p.Mode != ModeOff {
			return "ufw is active: it accepts the packets that pgha admits to its ports, unless one of your ufw rules denies them"
		}
		return "ufw is active: packets have to pass its rules as well"
	case nameFirewalld:
		return "firewalld is active: packets have to pass its zones as well"
	case namePersistent:
		return "iptables-persistent loads iptables rules at boot: packets have to pass these as well"
	}
	if c.defaultDrop {
		return fmt.Sprintf("chain %s in table %s drops packets by default", c.name, c.table)
	}
	return fmt.Sprintf("chain %s in table %s has rules that drop packets to pgha's ports", c.name, c.table)
}

var denyOutgoingPattern = regexp.MustCompile(`(?m)^DEFAULT_OUTPUT_POLICY="?(DROP|REJECT)`)

var flushRulesetPattern = regexp.MustCompile(`(?m)^\s*flush\s+ruleset\s*(;|#|$)`)

// detectFromFiles adds firewalls that are not, or not always, visible in nf_tables.
func (d detector) detectFromFiles(add func(Other)) error {
	conf, err := d.readFile("etc/nftables.conf")
	if err != nil {
		return err
	}
	if isUnitEnabled(d.root, nameService) && flushRulesetPattern.MatchString(conf) {
		add(Other{Name: nameService, Description: "/etc/nftables.conf has \"flush ruleset\": each start, " +
			"reload and stop of nftables.service removes all tables, including pgha's"})
	}
	ufw, err := d.readFile("etc/ufw/ufw.conf")
	if err != nil {
		return err
	}
	legacy, err := d.readFile("proc/self/net/ip_tables_names")
	if err != nil {
		return err
	}
	if strings.Contains("\n"+ufw, "\nENABLED=yes") && isUnitEnabled(d.root, "ufw.service") {
		add(Other{Name: nameUFW, Description: "ufw is enabled, but its chains are not in nf_tables: " +
			"it either loads them at the next boot or uses iptables-legacy"})
	}
	if d.persistent {
		add(Other{Name: namePersistent, Description: "iptables-persistent loads iptables rules at boot"})
	}
	if strings.TrimSpace(legacy) != "" {
		add(Other{Name: nameLegacy,
			Description: "iptables-legacy has tables in the kernel, which pgha cannot read: " + strings.Join(strings.Fields(legacy), ", ")})
	}
	return nil
}

// readFile returns a file's content, or "" if it does not exist.
func (d detector) readFile(name string) (string, error) {
	text, err := os.ReadFile(filepath.Join(d.root, name))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(text), err
}

// isUnitEnabled reports whether a symlink makes systemd start the unit at boot.
func isUnitEnabled(root, unit string) bool {
	for _, kind := range []string{"wants", "requires"} {
		links, err := filepath.Glob(filepath.Join(root, "etc/systemd/system/*."+kind, unit))
		if err == nil && len(links) > 0 {
			return true
		}
	}
	return false
}
