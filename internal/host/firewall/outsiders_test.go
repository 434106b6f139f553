//go:build integration || full

package firewall

import (
	"testing"
	"time"
)

func TestDenyInPortsMode(t *testing.T) {
	server, client := newVethPair(t)
	startEchoServer(t, server, 9100, 5432)
	startEchoServer(t, client, 50000)
	f := newFirewall(t, server)
	p := Policy{
		Mode: ModePorts, Ports: testPorts, Members: addrs(server4, member4), Clients: prefixes("10.9.0.0/24"),
		Extra: mustParseRules("allow tcp/9100 from "+client4, "deny tcp/9000-65535", "deny tcp/5432 from "+outsider4),
	}
	mustApply(t, f, p)
	for from, want := range map[string]bool{client4: true, outsider4: false} {
		for _, port := range []uint16{9100, 5432} {
			_, err := dial(t, client, from, server4, port,
				map[bool]time.Duration{true: 30 * time.Second, false: 100 * time.Millisecond}[want])
			if (err == nil) != want {
				t.Errorf("from %s to %d: %v", from, port, err)
			}
		}
	}
	awaitCounterAbove(t, f, counterDenied, 0, "what is denied")
	// Replies on outbound connections must reach denied ports.
	conn, err := dial(t, server, "", outsider4, 50000, 30*time.Second)
	if err == nil {
		err = roundTrip(conn, 30*time.Second)
	}
	if err != nil {
		t.Errorf("out of the host: %v", err)
	}
}
