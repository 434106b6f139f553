package patroni

import (
	"net/netip"
	"slices"
	"strings"
)

// FindLockoutRule returns an operator's rule that rejects all clients, or "". Clients connect through HAProxy, so PostgreSQL sees
// a member's address instead of their own.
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
