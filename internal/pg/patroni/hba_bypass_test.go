package patroni

import (
	"fmt"
	"net/netip"
	"testing"
)

func TestNetworksWithRulesOf(t *testing.T) {
	networks := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24"), netip.MustParsePrefix("10.9.0.0/16"),
		netip.MustParsePrefix("fd00::/64")}
	for address, want := range map[string]string{
		"all":         "[10.0.0.0/24 10.9.0.0/16]",
		"10.0.0.0/8":  "[10.0.0.0/24 10.9.0.0/16]",
		"10.0.0.0/24": "[10.0.0.0/24]", // a client in 10.9.0.0/16 would escape the rule
		"10.0.0.1/32": "[]",
		"10.0.0.2/32": "[10.9.0.0/16]", // the rule is for clients of another node
		"samenet":     "[]",
	} {
		got := NetworksWithRulesOf(netip.MustParseAddr("10.0.0.1"), []string{"hostssl all app " + address + " cert"}, networks)
		if fmt.Sprint(got) != want {
			t.Errorf("a rule for %s: %v, want %s", address, got, want)
		}
	}
}
