package firewall

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
)

// peers returns the other members.
func (d detector) peers() []netip.Addr {
	return slices.DeleteFunc(slices.Clone(d.p.Members), func(a netip.Addr) bool { return a.Unmap() == d.localAddr.Unmap() })
}

// blockedOutgoing returns the ports of other members that an output chain keeps this host from, and its own ports for clients whose
// replies the chain drops.
func (d detector) blockedOutgoing(c foreignChain) (ports []uint16) {
	peers := slices.DeleteFunc(d.peers(), func(a netip.Addr) bool {
		return a.Is6() && c.table.family == nftables.TableFamilyIPv4 || a.Is4() && c.table.family == nftables.TableFamilyIPv6
	})
	for _, port := range []uint16{d.p.Ports.EtcdPeer, d.p.Ports.API, d.p.Ports.Postgres} {
		passes := func(to netip.Addr) bool { return !c.blocks(packet{port: port, from: to, outgoing: true}) }
		reached := len(slices.DeleteFunc(slices.Clone(peers), func(to netip.Addr) bool { return !passes(to) }))
		// A rule for PostgreSQL may rightly omit the witness.
		if port != 0 && reached < len(peers) && (port != d.p.Ports.Postgres || reached == 0) {
			ports = append(ports, port)
		}
	}
	for _, port := range nonzeroPorts(d.p.Ports.ReadWrite, d.p.Ports.API) {
		if len(peers) > 0 && c.blocks(packet{port: port, outgoing: true, reply: true}) {
			ports = append(ports, port)
		}
	}
	return ports
}

// outgoingAdvice returns the commands that let this host send to the other members, and answer the connections that it has admitted.
func (d detector) outgoingAdvice(o Other) (lines []string) {
	table := strings.TrimPrefix(o.Name, nameTable)
	usesIptables := o.Name == namePersistent || d.belongsToIptables(table, o.chain)
	for _, peer := range d.peers() {
		family, iptables := "ip", "iptables"
		if peer.Is6() {
			family, iptables = "ip6", "ip6tables"
		}
		switch {
		case o.Name == nameUFW:
			lines = append(lines, fmt.Sprintf("ufw prepend allow out to %s", peer))
		case usesIptables:
			lines = append(lines, fmt.Sprintf("%s -I OUTPUT -d %s -j ACCEPT", iptables, peer))
		case strings.HasPrefix(table, family+" "), strings.HasPrefix(table, "inet "):
			lines = append(lines, fmt.Sprintf("insert rule %s %s %s daddr %s accept", table, o.chain, family, peer))
		}
	}
	switch {
	case o.Name == nameUFW: // it always lets replies out
		return lines
	case !usesIptables:
		return d.nftAdvice(table, o.chain, append(lines, fmt.Sprintf("insert rule %s %s ct state established accept", table, o.chain)))
	}
	program := "iptables"
	if d.localAddr.Unmap().Is6() {
		program = "ip6tables"
	}
	lines = append(lines, program+" -I OUTPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT")
	if o.Name == namePersistent {
		return append(lines, "netfilter-persistent save")
	}
	return append(lines, persistHint)
}
