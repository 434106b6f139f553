//go:build integration || full

package firewall

import (
	"fmt"
	"slices"
	"testing"
)

// TestUFWFindings loads pgha's table next to chains that are named like ufw's.
func TestUFWFindings(t *testing.T) {
	markRule := fmt.Sprintf("meta mark %#x accept", AdmittedMark)
	const udpAdvice = "allow proto udp from 10.0.0.11 to any port 8432 comment 'pgha heartbeat'"
	for _, tc := range []struct {
		name, mode, rules string
		mark              bool
		ports             []uint16
		heartbeat         bool
		advice            string
	}{
		{"pgha's rule", ModePorts, markRule, true, nil, false, ""},
		{"host mode", ModeHost, markRule, true, nil, false, ""},
		{"no rule", ModePorts, "tcp dport 22 accept", false, []uint16{8432}, true, "pgha firewall ufw"},
		{"TCP only", ModePorts, "udp sport 67 udp dport 68 accept; tcp dport 8432 accept", false, nil, true, "pgha firewall ufw"},
		{"manual rules", ModePorts, "tcp dport 8432 accept; udp dport 8432 accept", false, nil, false, ""},
		{"denied", ModePorts, "udp dport 8432 drop; " + markRule, true, nil, true, "ufw prepend " + udpAdvice},
		{"off", ModeOff, markRule, true, []uint16{8432}, true,
			"ufw allow proto tcp from 10.0.0.11 to any port 8432 comment 'pgha members'\nufw " + udpAdvice},
	} {
		t.Run(tc.name, func(t *testing.T) {
			ns := newNS(t)
			p := Policy{Mode: tc.mode, Mark: tc.mark, Ports: Ports{EtcdClient: 2379, API: 8432}, Members: addrs("10.0.0.11")}
			mustApply(t, newFirewall(t, ns), p)
			nft(t, ns, "table ip filter { chain ufw-after-input { "+tc.rules+"; }\n"+
				"chain INPUT { type filter hook input priority 0; policy drop; iifname lo accept; jump ufw-after-input; }\n}", "-f", "-")
			got := findOthers(t, ns, p, t.TempDir())
			if len(got) != 1 || !slices.Equal(got[0].BlockedPorts, tc.ports) || got[0].BlocksHeartbeat != tc.heartbeat ||
				got[0].Advice != tc.advice {
				t.Errorf("found %+v, want %+v", got, tc)
			}
		})
	}
}
