package systemd

import "testing"

func TestFirewallUnitTextRefusesPaths(t *testing.T) {
	const bin, policy = "/bin/true", "/var/lib/pgha/firewall.json"
	for _, path := range []string{"", "firewall.nft", "/var/lib/my rules", "/x/%i", "/x'; reboot; '", "/x/../y"} {
		for _, args := range [][2]string{{path, policy}, {bin, path}} {
			if _, _, err := FirewallUnitText(args[0], args[1]); err == nil {
				t.Errorf("%q was accepted", args)
			}
		}
	}
}
