package hostfirewall

import (
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"

	"pgha/internal/host/firewall"
	"pgha/tests/kit/must"
)

func TestIsContainerBridge(t *testing.T) {
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Index: 7}}
	port := netlink.LinkAttrs{MasterIndex: 7}
	for name, tc := range map[string]struct {
		links []netlink.Link
		want  bool
	}{
		"unused":          {[]netlink.Link{&netlink.Veth{}}, false},
		"container":       {[]netlink.Link{&netlink.Veth{LinkAttrs: port}, &netlink.Device{}}, true},
		"virtual machine": {[]netlink.Link{&netlink.Tuntap{LinkAttrs: port}}, true},
		"with an uplink":  {[]netlink.Link{&netlink.Veth{LinkAttrs: port}, &netlink.Device{LinkAttrs: port}}, false},
	} {
		if got := isContainerBridge(bridge, tc.links); got != tc.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

func TestContainerConditions(t *testing.T) {
	for _, tc := range []struct {
		clients, rule string
		want          int
	}{
		{"10.0.0.0/8", "allow tcp/9100 from 172.17.0.0/16", 1},
		{"10.0.0.0/8", "allow tcp/5432 from 172.18.0.0/16", 1},
		{"10.0.0.0/8", "allow tcp/5432 from 172.17.0.0/16", 0},
		{"10.0.0.0/8", "deny tcp/5432 from 172.17.0.0/16", 0},
		{"172.16.0.0/12", "allow tcp/9100 from 10.0.0.0/8", 0},
		{"172.17.0.2/32", "allow tcp/9100 from 10.0.0.0/8", 0},
	} {
		rule, err := firewall.ParseCustomRule(tc.rule)
		must.Succeed(t, err)
		policy := firewall.Policy{
			Mode: firewall.ModePorts, Ports: firewall.Ports{ReadWrite: 5432},
			Clients: []netip.Prefix{netip.MustParsePrefix(tc.clients)}, Extra: []firewall.CustomRule{rule},
		}
		f := Firewall{applied: &policy, containers: []containerNetwork{{"docker0", netip.MustParsePrefix("172.17.0.0/16")}}}
		if got := f.containerConditions(); len(got) != tc.want {
			t.Errorf("%+v: %v", tc, got)
		}
		policy.Mode = firewall.ModeOff
		if got := f.containerConditions(); len(got) > 0 {
			t.Errorf("without a firewall: %v", got)
		}
	}
}
