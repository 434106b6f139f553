package floatip

import (
	"encoding/hex"
	"net"
	"net/netip"
	"testing"
	"testing/fstest"

	"github.com/vishvananda/netlink"
)

var ip = netip.MustParseAddr

func TestPackets(t *testing.T) {
	mac := net.HardwareAddr{0x52, 0x54, 0, 0x12, 0x34, 0x56}
	const target, allNodes = "fd000000000000000000000000000100", "ff020000000000000000000000000001"
	const arp = "0001080006040001" + "525400123456" + "0a000064" + "000000000000" + "0a000064"
	const advertisement = "6000000000203aff" + target + allNodes + "8800d3e120000000" + target + "0201525400123456"
	for want, packet := range map[string][]byte{
		arp: gratuitousARP(ip("10.0.0.100"), mac), advertisement: neighborAdvertisement(ip("fd00::100"), mac),
	} {
		if got := hex.EncodeToString(packet); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestChooseBinding(t *testing.T) {
	var local []netlink.Addr
	for i, text := range []string{"10.0.0.11/24", "10.5.0.11/24", "10.0.0.100/32"} {
		network, _ := netlink.ParseIPNet(text)
		local = append(local, netlink.Addr{IPNet: network, LinkIndex: i + 1})
	}
	for name, c := range map[string]struct {
		floating []netip.Addr
		hook     bool
		link     int
	}{
		"one of two sites": {[]netip.Addr{ip("10.1.0.100"), ip("10.0.0.100")}, false, 1},
		"second interface": {[]netip.Addr{ip("10.5.0.100")}, false, 2},
		"another site":     {[]netip.Addr{ip("10.1.0.100")}, false, 0},
		"hook":             {[]netip.Addr{ip("192.0.2.1")}, true, 1},
		"hook, ambiguous":  {[]netip.Addr{ip("192.0.2.1"), ip("192.0.2.2")}, true, 0},
	} {
		if b, err := chooseBinding(c.floating, ip("10.0.0.11"), c.hook, local); err != nil || b.Link != c.link {
			t.Errorf("%s: %+v, %v", name, b, err)
		}
	}
}

func TestCloudName(t *testing.T) {
	for want, dmi := range map[string]fstest.MapFS{
		"":             {"sys_vendor": {Data: []byte("Microsoft Corporation\n")}}, // Hyper-V
		"Azure":        {},
		"AWS":          {"sys_vendor": {Data: []byte("Amazon EC2\n")}},
		"Google Cloud": {"product_name": {Data: []byte("Google Compute Engine\n")}},
	} {
		if got := cloudName(dmi, want == "Azure"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
