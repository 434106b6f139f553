package patroni

import (
	"net/netip"
	"slices"
	"strings"
)

// ShutsOut returns the rule of an operator's that refuses all clients: they come
// through HAProxy, and so with a member's address, whatever their own is. It
// returns "" if they get past the rules.
func ShutsOut(rules []string, members []netip.Addr) string {
	for _, m := range members {
		for _, r := range rules {
			f := strings.Fields(r)
			if len(f) < 5 || !slices.Contains(strings.Split(f[1], ","), "all") || !slices.Contains(strings.Split(f[2], ","), "all") || !hbaFits(f[3], m) {
				continue
			}
			if f[4] == "reject" {
				return r
			}
			break // the first that fits decides
		}
	}
	return ""
}

func hbaFits(address string, a netip.Addr) bool {
	if address == "all" || address == "samehost" { // a member's HAProxy connects to its own PostgreSQL too
		return true
	}
	p, err := netip.ParsePrefix(address)
	return err == nil && p.Contains(a.Unmap())
}
