package daemon

import (
	"fmt"
	"net"
	"net/netip"

	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
)

// foreignSource tells when this node speaks to others from an address that they do not
// know it by, which their firewalls and pg_hba.conf refuse. With IPv4 the kernel takes
// a network's first address, which matters between data nodes: etcd names its own. With
// IPv6 it is the newest, such as one that a router has given.
func foreignSource(self cluster.Member, members []cluster.Member) error {
	own := self.Addr
	for _, m := range members {
		if m.Addr == own || m.Addr.Is6() != own.Is6() || own.Is4() && (self.Role != cluster.RoleData || m.Role != cluster.RoleData) {
			continue
		}
		from, err := host.SourceTo(m.APIAddr())
		if err != nil || from == own {
			continue // without a way there other parts complain
		}
		prefix, link := whereIs(from)
		remedy := fmt.Sprintf("ip address change %s dev %s preferred_lft 0", prefix, link)
		if own.Is4() {
			remedy = fmt.Sprintf("name %s first in the network's configuration, and until then add src %s to the route that ip route get %s shows", own, own, m.Addr)
			if net, err := netip.ParsePrefix(prefix); err == nil && net.Contains(m.Addr) && net.Contains(own) {
				remedy = fmt.Sprintf("ip route replace %s dev %s src %s, and name %s first in the network's configuration", net.Masked(), link, own, own)
			}
		}
		return fmt.Errorf("this host calls %s from %s, not from its own address %s, which alone is let in there: %s", m.Name, from, own, remedy)
	}
	return nil
}

// whereIs finds an address of this host, with its network's size, and its interface.
func whereIs(a netip.Addr) (prefix, link string) {
	links, _ := net.Interfaces() // without an answer the operator has to look himself
	for _, l := range links {
		addrs, _ := l.Addrs()
		for _, has := range addrs {
			if p, err := netip.ParsePrefix(has.String()); err == nil && p.Addr() == a {
				return p.String(), l.Name
			}
		}
	}
	return a.String(), "INTERFACE"
}
