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

// The hosts of newPair, by what they are to the policies below.
const (
	server4, server6 = "10.9.0.1", "fd00:9::1"
	member4, member6 = "10.9.0.2", "fd00:9::2"
	client4          = "10.9.0.3"
	manager4         = "10.9.0.4"
	stranger4        = "10.9.0.5"
	stranger6        = "fd00:9::3"
)

func hostPolicy() Policy {
	return Policy{
		Mode: ModeHost, Ports: testPorts, SSH: []uint16{22},
		Members: addrs(server4, server6, member4, member6), Clients: prefixes(client4 + "/32"),
		Managers: prefixes(manager4 + "/32"),
		Extra:    extras("allow tcp/9100-9102 from "+client4+", fd00:9::3", "deny tcp/5432 from 10.9.0.16/28", "allow udp/9200"),
	}
}

func TestHostMode(t *testing.T) {
	const other = 8080 // of a service that the policy does not know
	server, client := newPair(t)
	echo(t, server, append(testPorts.Numbers(), 22, 9100, 9103, other)...)
	echo(t, client, 7777)
	f := newFirewall(t, server)
	apply(t, f, hostPolicy())
	attempts := []struct {
		from, to string
		port     uint16
		dropped  string // the counter that must rise; "" where it must connect
	}{
		{member4, server4, 5442, ""}, {member4, server4, 2380, ""}, {member6, server6, 2380, ""}, {member4, server4, 8432, ""},
		{member4, server4, other, "drop_host"}, {member6, server6, other, "drop_host"}, {member4, server4, 22, "drop_host"},
		{client4, server4, 5432, ""}, {client4, server4, 9100, ""}, {client4, server4, 9103, "drop_host"},
		{client4, server4, 5442, "drop_postgres"}, {client4, server4, 22, "drop_host"},
		{manager4, server4, 22, ""}, {manager4, server4, 5432, "drop_readwrite"}, {manager4, server4, 9100, "drop_host"},
		{stranger6, server6, 9100, ""}, {stranger6, server6, 22, "drop_host"}, {stranger6, server6, 5432, "drop_readwrite"},
		{stranger4, server4, other, "drop_host"}, {stranger4, server4, 22, "drop_host"}, {stranger4, server4, 8432, "drop_api"},
	}
	for _, a := range attempts {
		if a.dropped == "" {
			conn, err := dial(t, client, a.from, a.to, a.port, 30*time.Second)
			if err == nil {
				err = talk(conn, 30*time.Second)
			}
			if err != nil {
				t.Errorf("%+v: %v", a, err)
			}
			continue
		}
		before := dropped(t, f, a.dropped)
		if _, err := dial(t, client, a.from, a.to, a.port, 100*time.Millisecond); !timedOut(err) {
			t.Errorf("%+v: error is %v, want a timeout", a, err)
		}
		counted(t, f, a.dropped, before, a)
	}
	for _, to := range []string{"127.0.0.1", "::1", server4, server6} {
		if _, err := dial(t, server, "", to, other, 30*time.Second); err != nil {
			t.Errorf("from the host itself: %v", err)
		}
	}
	for from, to := range map[string]string{server4: member4, server6: member6} {
		conn, err := dial(t, server, from, to, 7777, 30*time.Second)
		if err == nil {
			err = talk(conn, 30*time.Second)
		}
		if err != nil {
			t.Errorf("out of the host: %v", err)
		}
	}
	t.Run("UDP", func(t *testing.T) {
		if !udpReaches(t, server, client, 9200, 30*time.Second) {
			t.Error("an allowed port is not reached")
		}
		before := dropped(t, f, counterHost)
		if udpReaches(t, server, client, 9201, 200*time.Millisecond) {
			t.Error("a port that no rule names is reached")
		}
		counted(t, f, counterHost, before, "the datagram")
	})
	t.Run("ICMP", func(t *testing.T) {
		for _, to := range []string{server4, server6} {
			if err := pings(t, client, to); err != nil {
				t.Errorf("ping %s: %v", to, err)
			}
		}
	})
	t.Run("from 127.0.0.1 on the wire", func(t *testing.T) {
		before := dropped(t, f, counterHost)
		// The kernel drops such packets itself unless told otherwise.
		command(t, server, "sysctl", "-qw", "net.ipv4.conf.all.route_localnet=1", "net.ipv4.conf.eth0.route_localnet=1")
		command(t, client, "sysctl", "-qw", "net.ipv4.conf.all.route_localnet=1", "net.ipv4.conf.eth0.route_localnet=1")
		command(t, client, "ip", "addr", "del", "127.0.0.1/8", "dev", "lo")
		command(t, client, "ip", "addr", "add", "127.0.0.99/32", "dev", "eth0")
		if _, err := dial(t, client, "127.0.0.99", server4, 5432, 100*time.Millisecond); err == nil {
			t.Error("a neighbour with an address of the loopback is let in")
		}
		counted(t, f, counterHost, before, "the packet")
	})
}

// udpReaches reports whether a datagram of the client's comes to the port of the
// server's within the limit.
func udpReaches(t *testing.T, server, client netns.NsHandle, port int, limit time.Duration) bool {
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
	_ = c.SetReadDeadline(time.Now().Add(limit))
	_, _, err = c.ReadFrom(make([]byte, 1))
	return err == nil
}

// pings sends an echo request and waits for the answer.
func pings(t *testing.T, ns netns.NsHandle, to string) error {
	t.Helper()
	network, request, reply := "ip4:icmp", []byte{8, 0, 0xf7, 0xff, 0, 0, 0, 0}, byte(0)
	if strings.Contains(to, ":") { // the kernel itself makes the sum of ICMPv6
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
		// Read would leave the header of IPv4 in front.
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

// command runs a program in the namespace.
func command(t *testing.T, ns netns.NsHandle, args ...string) string {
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

// TestSwitchToHostMode has connections that are there before connection tracking
// is: they go on, whoever made them and whoever speaks first.
func TestSwitchToHostMode(t *testing.T) {
	const theirs, ours = 7777, 8080
	server, client := newPair(t)
	echo(t, server, append(testPorts.Numbers(), ours, 22)...)
	speaker := func() net.Listener { // speaks only when it is told to
		var l net.Listener
		inNS(t, client, func() (err error) {
			l, err = net.Listen("tcp", member4+":"+strconv.Itoa(theirs))
			return err
		})
		t.Cleanup(func() { _ = l.Close() })
		return l
	}()
	f := newFirewall(t, server)
	p := hostPolicy()
	p.Mode = ModePorts
	apply(t, f, p)

	connect := func(ns netns.NsHandle, from, to string, port uint16) net.Conn {
		t.Helper()
		conn, err := dial(t, ns, from, to, port, 30*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		return conn
	}
	out := connect(server, "", member4, theirs)
	far, err := speaker.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = far.Close() }()
	in := map[string]net.Conn{
		"member": connect(client, member4, server4, 5442), "client": connect(client, client4, server4, 5432),
		"SSH of a stranger": connect(client, stranger4, server4, 22), "stranger": connect(client, stranger4, server4, ours),
	}

	p.Mode = ModeHost
	apply(t, f, p)
	if _, err := far.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	_ = out.SetDeadline(time.Now().Add(30 * time.Second))
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Errorf("own connection, whose other end speaks first: %v", err)
	}
	for who, conn := range in {
		if err := talk(conn, 30*time.Second); err != nil {
			t.Errorf("connection of a %s: %v", who, err)
		}
	}
	if _, err := dial(t, client, stranger4, server4, ours, 100*time.Millisecond); !timedOut(err) {
		t.Errorf("a new connection of a stranger: error is %v, want a timeout", err)
	}

	// What connection tracking knows now goes on without picking up, and through
	// writing the table again.
	nft(t, server, "", "flush set inet pgha pick_up")
	p.Clients = append(p.Clients, prefixes("10.77.0.0/16")...)
	apply(t, f, p)
	nft(t, server, "", "flush set inet pgha pick_up")
	for who, conn := range in {
		if err := talk(conn, 30*time.Second); err != nil {
			t.Errorf("connection of a %s after the table was written again: %v", who, err)
		}
	}

	// When somebody empties nf_tables, connection tracking ends with it. The table
	// that comes back picks the connections up again.
	nft(t, server, "", "flush ruleset")
	apply(t, f, p)
	for who, conn := range in {
		if err := talk(conn, 30*time.Second); err != nil {
			t.Errorf("connection of a %s after all tables were flushed: %v", who, err)
		}
	}

	// Other firewalls still have their word: what is dropped anywhere is dropped.
	nft(t, server, `table inet pgha_gate {
		chain input { type filter hook input priority -20; tcp dport 5442 drop; }
	}`, "-f", "-")
	if err := talk(in["member"], 500*time.Millisecond); !timedOut(err) {
		t.Errorf("a session on a port that the gate has shut: error is %v, want a timeout", err)
	}
	nft(t, server, "", "delete table inet pgha_gate")
	if err := talk(in["member"], 30*time.Second); err != nil {
		t.Errorf("the session after the gate has opened: %v", err)
	}
	// And who loses a permission on a port of pgha's loses the session.
	p.Clients = nil
	apply(t, f, p)
	if err := talk(in["client"], 500*time.Millisecond); !timedOut(err) {
		t.Errorf("the session of a client that is one no more: error is %v, want a timeout", err)
	}
}
