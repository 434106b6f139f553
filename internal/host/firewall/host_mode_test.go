//go:build integration || full

package firewall

import (
	"net"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netns"
)

// The addresses of newVethPair, named by their role in the policies below.
const (
	server4, server6 = "10.9.0.1", "fd00:9::1"
	member4, member6 = "10.9.0.2", "fd00:9::2"
	client4          = "10.9.0.3"
	manager4         = "10.9.0.4"
	outsider4        = "10.9.0.5"
	outsider6        = "fd00:9::3"
)

func hostPolicy() Policy {
	return Policy{
		Mode: ModeHost, Ports: testPorts, SSH: []uint16{22},
		Members: addrs(server4, server6, member4, member6), Clients: prefixes(client4 + "/32"),
		Managers: prefixes(manager4 + "/32"),
		Extra:    mustParseRules("allow tcp/9100-9102 from "+client4+", fd00:9::3", "deny tcp/5432 from 10.9.0.16/28", "allow udp/9200"),
	}
}

func TestHostMode(t *testing.T) {
	const otherPort = 8080 // not in the policy
	server, client := newVethPair(t)
	startEchoServer(t, server, append(testPorts.Numbers(), 22, 9100, 9103, otherPort)...)
	startEchoServer(t, client, 7777)
	f := newFirewall(t, server)
	mustApply(t, f, hostPolicy())
	attempts := []struct {
		from, to string
		port     uint16
		dropped  string // counter that must increase; "" if allowed
	}{
		{member4, server4, 5442, ""}, {member4, server4, 2380, ""}, {member6, server6, 2380, ""}, {member4, server4, 8432, ""},
		{member4, server4, otherPort, "drop_host"}, {member6, server6, otherPort, "drop_host"}, {member4, server4, 22, "drop_host"},
		{client4, server4, 5432, ""}, {client4, server4, 9100, ""}, {client4, server4, 9103, "drop_host"},
		{client4, server4, 5442, "drop_postgres"}, {client4, server4, 22, "drop_host"},
		{manager4, server4, 22, ""}, {manager4, server4, 5432, "drop_readwrite"}, {manager4, server4, 9100, "drop_host"},
		{outsider6, server6, 9100, ""}, {outsider6, server6, 22, "drop_host"}, {outsider6, server6, 5432, "drop_readwrite"},
		{outsider4, server4, otherPort, "drop_host"}, {outsider4, server4, 22, "drop_host"}, {outsider4, server4, 8432, "drop_api"},
	}
	for _, a := range attempts {
		if a.dropped == "" {
			conn, err := dial(t, client, a.from, a.to, a.port, 30*time.Second)
			if err == nil {
				err = roundTrip(conn, 30*time.Second)
			}
			if err != nil {
				t.Errorf("%+v: %v", a, err)
			}
			continue
		}
		before := droppedPackets(t, f, a.dropped)
		if _, err := dial(t, client, a.from, a.to, a.port, 100*time.Millisecond); !isTimeout(err) {
			t.Errorf("%+v: error is %v, want a timeout", a, err)
		}
		awaitCounterAbove(t, f, a.dropped, before, a)
	}
	for _, to := range []string{"127.0.0.1", "::1", server4, server6} {
		if _, err := dial(t, server, "", to, otherPort, 30*time.Second); err != nil {
			t.Errorf("from the host itself: %v", err)
		}
	}
	for from, to := range map[string]string{server4: member4, server6: member6} {
		conn, err := dial(t, server, from, to, 7777, 30*time.Second)
		if err == nil {
			err = roundTrip(conn, 30*time.Second)
		}
		if err != nil {
			t.Errorf("out of the host: %v", err)
		}
	}
	t.Run("UDP", func(t *testing.T) {
		if !udpReaches(t, server, client, 9200, 30*time.Second) {
			t.Error("an allowed port is not reached")
		}
		before := droppedPackets(t, f, counterHost)
		if udpReaches(t, server, client, 9201, 200*time.Millisecond) {
			t.Error("a port that no rule names is reached")
		}
		awaitCounterAbove(t, f, counterHost, before, "the datagram")
	})
	t.Run("ICMP", func(t *testing.T) {
		for _, to := range []string{server4, server6} {
			if err := sendPing(t, client, to); err != nil {
				t.Errorf("ping %s: %v", to, err)
			}
		}
	})
	t.Run("from 127.0.0.1 on the wire", func(t *testing.T) {
		before := droppedPackets(t, f, counterHost)
		// The kernel drops such packets itself unless told otherwise.
		runCommand(t, server, "sysctl", "-qw", "net.ipv4.conf.all.route_localnet=1", "net.ipv4.conf.eth0.route_localnet=1")
		runCommand(t, client, "sysctl", "-qw", "net.ipv4.conf.all.route_localnet=1", "net.ipv4.conf.eth0.route_localnet=1")
		runCommand(t, client, "ip", "addr", "del", "127.0.0.1/8", "dev", "lo")
		runCommand(t, client, "ip", "addr", "add", "127.0.0.99/32", "dev", "eth0")
		if _, err := dial(t, client, "127.0.0.99", server4, 5432, 100*time.Millisecond); err == nil {
			t.Error("a neighbour with an address of the loopback is let in")
		}
		awaitCounterAbove(t, f, counterHost, before, "the packet")
	})
}

// udpReaches reports whether a client datagram arrives at the server's port within timeout.
func udpReaches(t *testing.T, server, client netns.NsHandle, port int, timeout time.Duration) bool {
	t.Helper()
	listen := func(port int) net.PacketConn {
		var c net.PacketConn
		inNS(t, server, func() (err error) {
			c, err = net.ListenPacket("udp", ":"+strconv.Itoa(port))
			return err
		})
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	c := listen(port)
	conn, err := dialUDP(t, client, server4, port)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	_ = c.SetReadDeadline(time.Now().Add(timeout))
	_, _, err = c.ReadFrom(make([]byte, 1))
	return err == nil
}

// sendPing sends an echo request and waits for the reply.
func sendPing(t *testing.T, ns netns.NsHandle, to string) error {
	t.Helper()
	network, request, reply := "ip4:icmp", []byte{8, 0, 0xf7, 0xff, 0, 0, 0, 0}, byte(0)
	if strings.Contains(to, ":") { // the kernel computes the ICMPv6 checksum
		network, request, reply = "ip6:ipv6-icmp", []byte{128, 0, 0, 0, 0, 0, 0, 0}, 129
	}
	var conn net.Conn
	inNS(t, ns, func() (err error) {
		conn, err = net.Dial(network, to)
		return err
	})
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	if _, err := conn.Write(request); err != nil {
		return err
	}
	for b := make([]byte, 1500); ; {
		// Read would include the IPv4 header.
		if n, _, err := conn.(net.PacketConn).ReadFrom(b); err != nil || n > 0 && b[0] == reply {
			return err
		}
	}
}

func dialUDP(t *testing.T, ns netns.NsHandle, to string, port int) (conn net.Conn, err error) {
	inNS(t, ns, func() error {
		conn, err = net.Dial("udp", net.JoinHostPort(to, strconv.Itoa(port)))
		return nil
	})
	if conn != nil {
		t.Cleanup(func() { _ = conn.Close() })
	}
	return conn, err
}

func runCommand(t *testing.T, ns netns.NsHandle, args ...string) string {
	t.Helper()
	var out []byte
	inNS(t, ns, func() (err error) {
		if out, err = exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Logf("%s: %s", strings.Join(args, " "), out)
		}
		return err
	})
	return string(out)
}

// TestSwitchToHostMode checks that connections older than connection tracking survive, regardless of the side that opened them or
// sends first.
func TestSwitchToHostMode(t *testing.T) {
	const remotePort, localPort = 7777, 8080
	server, client := newVethPair(t)
	startEchoServer(t, server, append(testPorts.Numbers(), localPort, 22)...)
	listener := func() net.Listener { // does not echo
		var l net.Listener
		inNS(t, client, func() (err error) {
			l, err = net.Listen("tcp", member4+":"+strconv.Itoa(remotePort))
			return err
		})
		t.Cleanup(func() { _ = l.Close() })
		return l
	}()
	f := newFirewall(t, server)
	p := hostPolicy()
	p.Mode = ModePorts
	mustApply(t, f, p)

	connect := func(ns netns.NsHandle, from, to string, port uint16) net.Conn {
		t.Helper()
		conn, err := dial(t, ns, from, to, port, 30*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		return conn
	}
	out := connect(server, "", member4, remotePort)
	remote, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = remote.Close() }()
	in := map[string]net.Conn{
		"member": connect(client, member4, server4, 5442), "client": connect(client, client4, server4, 5432),
		"SSH of a stranger": connect(client, outsider4, server4, 22), "stranger": connect(client, outsider4, server4, localPort),
	}

	p.Mode = ModeHost
	mustApply(t, f, p)
	if _, err := remote.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	_ = out.SetDeadline(time.Now().Add(30 * time.Second))
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Errorf("own connection, whose other end speaks first: %v", err)
	}
	for peer, conn := range in {
		if err := roundTrip(conn, 30*time.Second); err != nil {
			t.Errorf("connection of a %s: %v", peer, err)
		}
	}
	if _, err := dial(t, client, outsider4, server4, localPort, 100*time.Millisecond); !isTimeout(err) {
		t.Errorf("a new connection of a stranger: error is %v, want a timeout", err)
	}

	// Tracked connections survive the end of pickup and a rewrite of the table.
	nft(t, server, "", "flush set inet pgha pick_up")
	p.Clients = append(p.Clients, prefixes("10.77.0.0/16")...)
	mustApply(t, f, p)
	nft(t, server, "", "flush set inet pgha pick_up")
	for peer, conn := range in {
		if err := roundTrip(conn, 30*time.Second); err != nil {
			t.Errorf("connection of a %s after the table was written again: %v", peer, err)
		}
	}

	// Flushing the ruleset also stops connection tracking. The restored table picks the connections up again.
	nft(t, server, "", "flush ruleset")
	mustApply(t, f, p)
	for peer, conn := range in {
		if err := roundTrip(conn, 30*time.Second); err != nil {
			t.Errorf("connection of a %s after all tables were flushed: %v", peer, err)
		}
	}

	// A drop in another table still applies.
	nft(t, server, `table inet pgha_gate {
		chain input { type filter hook input priority -20; tcp dport 5442 drop; }
	}`, "-f", "-")
	if err := roundTrip(in["member"], 500*time.Millisecond); !isTimeout(err) {
		t.Errorf("a session on a port that the gate has shut: error is %v, want a timeout", err)
	}
	nft(t, server, "", "delete table inet pgha_gate")
	if err := roundTrip(in["member"], 30*time.Second); err != nil {
		t.Errorf("the session after the gate has opened: %v", err)
	}
	// Revoking access to a pgha port cuts the session.
	p.Clients = nil
	mustApply(t, f, p)
	if err := roundTrip(in["client"], 500*time.Millisecond); !isTimeout(err) {
		t.Errorf("the session of a client that is one no more: error is %v, want a timeout", err)
	}
}
