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
	// What says what was found, in a sentence.
	What string
	// Blocks are those of the policy's ports that the other firewall keeps from a
	// member, sorted, as far as that can be told: a port that may be open to each of
	// them is not among them. Packets have to pass every firewall: what this one drops
	// is dropped, whatever pgha's table says.
	Blocks []uint16
	// Advice says what to do, with the exact commands, one a line.
	Advice string

	chain string // the chain that was found first
}

// Coexisting finds other firewalls on this host, which has the address own, and what
// they keep from the members of p. It changes nothing, and has to run as root.
func Coexisting(ctx context.Context, p Policy, own netip.Addr, opts ...Option) ([]Other, error) {
	f := &Firewall{}
	for _, opt := range opts {
		opt(f)
	}
	var found foreign
	err := f.transaction(ctx, func(conn *nftables.Conn) (err error) {
		found, err = readForeign(conn, p.Members)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read other firewalls: %w", err)
	}
	return coexisting(found, p, own, "/")
}

// coexisting tells the firewalls apart, by their tables and by the files below
// root.
func coexisting(found foreign, p Policy, own netip.Addr, root string) ([]Other, error) {
	h := host{p: p, own: own, root: root, persistent: enabled(root, "netfilter-persistent.service")}
	var others []Other
	add := func(o Other) {
		slices.Sort(o.Blocks)
		o.Blocks = slices.Compact(o.Blocks)
		if i := slices.IndexFunc(others, func(a Other) bool { return a.Name == o.Name }); i >= 0 {
			others[i].Blocks = slices.Compact(slices.Sorted(slices.Values(append(others[i].Blocks, o.Blocks...))))
			return
		}
		others = append(others, o)
	}
	for _, c := range found.chains {
		if strings.HasPrefix(c.name, "DOCKER") {
			add(Other{Name: "docker", What: "docker publishes ports of containers: packets to these are forwarded, and pgha's firewall looks at those to this host alone"})
		}
		if !c.base {
			continue
		}
		blocked := h.blocked(c)
		name := h.owner(c, found)
		if len(blocked) > 0 || c.shut || name == nameUFW || name == nameFirewalld {
			add(Other{Name: name, What: h.what(name, c), Blocks: blocked, chain: c.name})
		}
	}
	if err := h.files(add); err != nil {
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

// host is this host as the search for other firewalls sees it.
type host struct {
	p          Policy
	own        netip.Addr
	root       string
	persistent bool
}

// blocked gives the ports that the chain keeps from a member who calls them, or from
// everybody. Chains of a family in which the cluster has no address do not matter.
func (h host) blocked(c foreignChain) []uint16 {
	var from []netip.Addr
	for _, v6 := range []bool{false, true} {
		if v6 && c.table.family == nftables.TableFamilyIPv4 || !v6 && c.table.family == nftables.TableFamilyIPv6 {
			continue
		}
		for _, r := range hosts(h.p.Members, v6) {
			from = append(from, r.first)
		}
	}
	if own := h.own.Unmap(); len(from) == 1 && from[0] == own {
		from[0] = netip.Addr{} // it is alone, and who is to come may have any address
	} else { // it reaches itself through lo
		from = slices.DeleteFunc(from, func(a netip.Addr) bool { return a == own })
	}
	if len(from) == 0 {
		return nil
	}
	var out []uint16
	for _, n := range h.p.Ports.all() {
		kept := func(a netip.Addr) bool { return c.blocks(packet{n.port, a}) }
		var shut bool
		switch n.port {
		case h.p.Ports.EtcdPeer, h.p.Ports.API: // every member calls them
			shut = slices.ContainsFunc(from, kept)
		case h.p.Ports.Postgres, h.p.Ports.Patroni: // a witness does not
			shut = !slices.ContainsFunc(from, func(a netip.Addr) bool { return !kept(a) })
		default: // no member does
			shut = kept(netip.Addr{})
		}
		if shut {
			out = append(out, n.port)
		}
	}
	return out
}

// owner tells whose the base chain is.
func (h host) owner(c foreignChain, found foreign) string {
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
	case h.persistent && c.table.family != nftables.TableFamilyINet && c.name == strings.ToUpper(c.name):
		return namePersistent // it keeps what iptables has written, whose chains have such names
	}
	return nameTable + c.table.String()
}

func (h host) what(name string, c foreignChain) string {
	switch name {
	case nameUFW:
		return "ufw is active: packets have to pass its rules as well"
	case nameFirewalld:
		return "firewalld is active: packets have to pass its zones as well"
	case namePersistent:
		return "iptables-persistent loads rules of iptables at boot: packets have to pass these as well"
	}
	if c.shut {
		return fmt.Sprintf("the chain %s of the table %s drops what it does not accept", c.name, c.table)
	}
	return fmt.Sprintf("the chain %s of the table %s has rules that drop packets to pgha's ports", c.name, c.table)
}

// flushes matches the command that empties nf_tables as a whole.
var flushes = regexp.MustCompile(`(?m)^\s*flush\s+ruleset\s*(;|#|$)`)

// files adds what is not in nf_tables, or not always.
func (h host) files(add func(Other)) error {
	conf, err := h.read("etc/nftables.conf")
	if err != nil {
		return err
	}
	if enabled(h.root, nameService) && flushes.MatchString(conf) {
		add(Other{Name: nameService, What: "/etc/nftables.conf has \"flush ruleset\": each start, reload and stop of nftables.service removes all tables, pgha's too"})
	}
	ufw, err := h.read("etc/ufw/ufw.conf")
	if err != nil {
		return err
	}
	legacy, err := h.read("proc/self/net/ip_tables_names")
	if err != nil {
		return err
	}
	if strings.Contains("\n"+ufw, "\nENABLED=yes") && enabled(h.root, "ufw.service") {
		add(Other{Name: nameUFW, What: "ufw is switched on, but its chains are not in nf_tables now: it comes back at the next boot, or uses iptables-legacy"})
	}
	if h.persistent {
		add(Other{Name: namePersistent, What: "iptables-persistent loads rules of iptables at boot"})
	}
	if strings.TrimSpace(legacy) != "" {
		add(Other{Name: nameLegacy, What: "iptables-legacy has tables in the kernel, which pgha cannot read: " + strings.Join(strings.Fields(legacy), ", ")})
	}
	return nil
}

// read gives a file's text, "" where there is none.
func (h host) read(name string) (string, error) {
	text, err := os.ReadFile(filepath.Join(h.root, name))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(text), err
}

// enabled reports whether systemd starts the unit at boot, by the links that it
// makes.
func enabled(root, unit string) bool {
	for _, kind := range []string{"wants", "requires"} {
		links, err := filepath.Glob(filepath.Join(root, "etc/systemd/system/*."+kind, unit))
		if err == nil && len(links) > 0 {
			return true
		}
	}
	return false
}
