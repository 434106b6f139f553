package cluster

import (
	"fmt"
	"net/netip"
	"slices"
)

// ParseFloating reads one address of Settings.Floating. It drops a prefix length, because each node uses that of its own network.
func ParseFloating(text string) (netip.Addr, error) {
	a, err := netip.ParseAddr(text)
	if p, prefixErr := netip.ParsePrefix(text); prefixErr == nil {
		if !isHostAddress(p) {
			return a, fmt.Errorf("floating: %s stands for a whole network: use one free address in it, such as 10.0.0.100", p)
		}
		a, err = p.Addr(), nil
	}
	if err != nil || !a.IsGlobalUnicast() || a.Zone() != "" {
		return a, fmt.Errorf("floating: %q is not a host's IP address: use a free address such as 10.0.0.100", text)
	}
	return a.Unmap(), nil
}

// isHostAddress is false for the first and the last address of a network, unless the network has no others.
func isHostAddress(p netip.Prefix) bool {
	return p.Bits() >= p.Addr().BitLen()-1 || p != p.Masked() && p.Contains(p.Addr().Next())
}

// CheckFloating requires each floating address to fit all data nodes of some site. chosen has the address that each data node
// would hold, or the zero address for none. A node that is missing from chosen is assumed to fit.
func CheckFloating(floating []netip.Addr, members []Member, chosen map[string]netip.Addr) error {
	data := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.Role != RoleData })
	for _, a := range floating {
		mayFit := false
		for _, m := range data {
			own, known := chosen[m.Name]
			mayFit = mayFit || own == a || !known
			for _, peer := range data {
				switch other, known := chosen[peer.Name]; {
				case own != a || peer.SiteName() != m.SiteName():
				case known && other != a:
					return fmt.Errorf("%s can hold %s, but %s cannot: a site's data nodes must all be in that network, or all have the hook; "+
						"see pgha help floating-ip", m.Name, a, peer.Name)
				case peer.Ports.ReadWrite != m.Ports.ReadWrite || peer.Ports.ReadOnly != m.Ports.ReadOnly:
					return fmt.Errorf("%s and %s cannot share %s: give them the same read_write and read_only ports", m.Name, peer.Name, a)
				}
			}
		}
		if !mayFit {
			return fmt.Errorf("no data node is in the network of %s: choose a floating address in their network, or see pgha help floating-ip", a)
		}
	}
	return nil
}
