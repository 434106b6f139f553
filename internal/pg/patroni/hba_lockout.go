package patroni

import (
	"net/netip"
	"slices"
	"strings"
)

// FindLockoutRule returns an operator's rule that rejects all clients, or "". Clients that pass HAProxy have a member's address,
// and only clients that match the same rules may bypass it.
func FindLockoutRule(rules []string, members []netip.Addr) string {
	for _, m := range members {
		for _, r := range rules {
			f := strings.Fields(r)
			if len(f) < 5 || !slices.Contains(strings.Split(f[1], ","), "all") ||
				!slices.Contains(strings.Split(f[2], ","), "all") || !hbaAddressMatches(f[3], m) {
				continue
			}
			if f[4] == "reject" {
				return r
			}
			break // the first match wins
		}
	}
	return ""
}

func hbaAddressMatches(address string, a netip.Addr) bool {
	if address == "all" || address == "samehost" { // a member's HAProxy connects to its own PostgreSQL too
		return true
	}
	p, err := netip.ParsePrefix(address)
	return err == nil && p.Contains(a.Unmap())
}

// NetworksWithRulesOf returns the networks whose clients match exactly the rules that the address of a data node matches. Only they may
// bypass that node's HAProxy: otherwise a client's own address would change how it must authenticate.
func NetworksWithRulesOf(node netip.Addr, rules []string, networks []netip.Prefix) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(networks), func(network netip.Prefix) bool {
		return network.Addr().Is4() != node.Is4() || slices.ContainsFunc(rules, func(rule string) bool {
			f := strings.Fields(rule)
			if len(f) < 5 || f[3] == "all" {
				return false
			}
			p, err := netip.ParsePrefix(f[3])
			if err != nil || !p.Contains(node) {
				return err != nil || p.Overlaps(network)
			}
			return p.Bits() > network.Bits() || !p.Overlaps(network)
		})
	})
}
