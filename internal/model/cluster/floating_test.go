package cluster

import (
	"net/netip"
	"testing"
)

func TestCheckFloating(t *testing.T) {
	a, b := netip.MustParseAddr("10.0.0.100"), netip.MustParseAddr("10.1.0.100")
	members := []Member{
		{Name: "n1", Role: RoleData}, {Name: "n2", Role: RoleData}, {Name: "w", Role: RoleWitness},
		{Name: "n3", Role: RoleData, Site: "west"},
	}
	type chosen = map[string]netip.Addr
	for name, c := range map[string]struct {
		floating []netip.Addr
		chosen   chosen
		ok       bool
	}{
		"one per site":      {[]netip.Addr{a, b}, chosen{"n1": a, "n2": a, "n3": b}, true},
		"a site without":    {[]netip.Addr{a}, chosen{"n1": a, "n2": a, "n3": {}}, true},
		"one network":       {[]netip.Addr{a}, chosen{"n1": a, "n2": a, "n3": a}, true},
		"an unknown node":   {[]netip.Addr{a, b}, chosen{"n1": a, "n2": a}, true},
		"half of a site":    {[]netip.Addr{a}, chosen{"n1": a, "n2": {}, "n3": {}}, false},
		"two in one site":   {[]netip.Addr{a, b}, chosen{"n1": a, "n2": b, "n3": {}}, false},
		"an unused address": {[]netip.Addr{a, b}, chosen{"n1": a, "n2": a, "n3": {}}, false},
	} {
		if err := CheckFloating(c.floating, members, c.chosen); (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}
