package etcd

import (
	"fmt"
	"net"
	"net/netip"

	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
)

// checkSourceAddr returns an error if this node connects to peers from an address other than its own, which their firewalls and
// pg_hba.conf reject. With IPv4 the kernel picks a network's first address; that matters only between data nodes, because etcd
// sets its source address. With IPv6 it picks the newest, such as one from a router advertisement.
func checkSourceAddr(self cluster.Member, members []cluster.Member) error {
	own := self.Addr
	for _, m := range members {
		if m.Addr == own || m.Addr.Is6() != own.Is6() || own.Is4() && (self.Role != cluster.RoleData || m.Role != cluster.RoleData) {
			continue
		}
		from, err := host.SourceAddress(m.APIAddr())
		if err != nil || from == own {
			continue // other components report a missing route
		}
		prefix, link := findInterface(from)
		remedy := fmt.Sprintf("ip address change %s dev %s preferred_lft 0", prefix, link)
		if own.Is4() {
			remedy = fmt.Sprintf("name %s first in the network's configuration, and until then add src %s to the route that ip route get %s shows", own, own, m.Addr)
			if net, err := netip.ParsePrefix(prefix); err == nil && net.Contains(m.Addr) && net.Contains(own) {
				remedy = fmt.Sprintf("ip route replace %s dev %s src %s, and name %s first in the network's configuration",
					net.Masked(), link, own, own)
			}
		}
		return fmt.Errorf("this host connects to %s from %s, but only its configured address %s is allowed there: %s", m.Name, from, own, remedy)
	}
	return nil
}

// findInterface returns a local address in CIDR form, and its interface's name.
func findInterface(a netip.Addr) (prefix, link string) {
	links, _ := net.Interfaces() // on error the message has a placeholder
	for _, l := range links {
		addrs, _ := l.Addrs()
		for _, addr := range addrs {
			if p, err := netip.ParsePrefix(addr.String()); err == nil && p.Addr() == a {
				return p.String(), l.Name
			}
		}
	}
	return a.String(), "INTERFACE"
}
