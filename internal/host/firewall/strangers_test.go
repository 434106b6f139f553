//go:build integration || full

package firewall

import (
	"testing"
	"time"
)

func TestDenyInPortsMode(t *testing.T) {
	server, client := newPair(t)
	echo(t, server, 9100, 5432)
	echo(t, client, 50000)
	f := newFirewall(t, server)
	p := Policy{
		Mode: ModePorts, Ports: testPorts, Members: addrs(server4, member4), Clients: prefixes("10.9.0.0/24"),
		Extra: extras("allow tcp/9100 from "+client4, "deny tcp/9000-65535", "deny tcp/5432 from "+stranger4),
	}
	apply(t, f, p)
	for from, want := range map[string]bool{client4: true, stranger4: false} {
		for _, port := range []uint16{9100, 5432} {
			_, err := dial(t, client, from, server4, port, map[bool]time.Duration{true: 30 * time.Second, false: 100 * time.Millisecond}[want])
			if (err == nil) != want {
				t.Errorf("from %s to %d: %v", from, port, err)
			}
		}
	}
	counted(t, f, counterDenied, 0, "what is denied")
	// Answers come back to ports that are denied.
	conn, err := dial(t, server, "", stranger4, 50000, 30*time.Second)
	if err == nil {
		err = talk(conn, 30*time.Second)
	}
	if err != nil {
		t.Errorf("out of the host: %v", err)
	}
}
