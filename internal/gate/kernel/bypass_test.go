//go:build integration || full

package kernel

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"pgha/tests/kit/must"
)

const proxyPort = 5432

// computeChecksums turns off the offload of eth0. Only then does the other end verify checksums, as it does on a real network.
func computeChecksums(t *testing.T, ns netns.NsHandle) {
	inNS(t, ns, func() error {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
		if err != nil {
			return err
		}
		value := [2]uint32{unix.ETHTOOL_STXCSUM, 0}
		request := struct {
			name [unix.IFNAMSIZ]byte
			data *[2]uint32
			_    [16]byte
		}{name: [unix.IFNAMSIZ]byte{'e', 't', 'h', '0'}, data: &value}
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&request))); errno != 0 {
			err = errno
		}
		return errors.Join(err, unix.Close(fd))
	})
}

func TestBypassRules(t *testing.T) {
	for _, network := range []string{"10.9.0.", "fd00:9::"} {
		t.Run(network, func(t *testing.T) { checkBypass(t, network) })
	}
}

func checkBypass(t *testing.T, network string) {
	h := newHost(t)
	address := func(last string) netip.Addr { return netip.MustParseAddr(network + last) }
	server, floating, client := address("1"), address("7"), netip.PrefixFrom(address("2"), address("2").BitLen())
	clientNS := h.routes[2].from
	configureLink(t, newHandle(t, h.ns), netip.PrefixFrom(floating, floating.BitLen()).String())
	computeChecksums(t, h.ns)
	computeChecksums(t, clientNS)
	var proxy net.Listener
	inNS(t, h.ns, func() (err error) {
		proxy, err = net.Listen("tcp", fmt.Sprint(":", proxyPort))
		return err
	})
	defer proxy.Close()
	proxied := make(chan net.Conn, 16)
	go func() {
		for c, err := proxy.Accept(); err == nil; c, err = proxy.Accept() {
			proxied <- c
		}
	}()
	dialer := net.Dialer{Timeout: waitTimeout, Control: reuseAddress}
	connect := func(to netip.Addr, wantBypass bool) *session {
		t.Helper()
		s := &session{t: t, route: route{name: to.String()}}
		inNS(t, clientNS, func() (err error) {
			s.client, err = dialer.Dial("tcp", netip.AddrPortFrom(to, proxyPort).String())
			return err
		})
		bypassed := false
		select {
		case s.server = <-h.conns:
			bypassed = true
		case s.server = <-proxied:
		}
		t.Cleanup(func() { _, _ = s.client.Close(), s.server.Close() })
		if bypassed != wantBypass {
			t.Fatalf("a connection to %s bypasses the proxy: %t", to, bypassed)
		}
		s.fromServer, s.fromClient = bufio.NewReader(s.client), bufio.NewReader(s.server)
		s.mustRoundTrip()
		return s
	}
	layout := BypassLayout{Server: server, Addresses: []netip.Addr{server, floating}, Clients: []netip.Prefix{client}}
	lasting := BypassPorts{Ports: []uint16{proxyPort}, For: longTTL}
	lease := BypassLease{New: lasting, Sessions: lasting}

	h.open(Owner, longTTL)
	older := connect(server, false)
	must.Succeed(t, h.k.RenewBypass(t.Context(), &layout, lease))
	older.mustRoundTrip()
	// Both sessions use one client port, so the kernel must change that of the second.
	dialer.LocalAddr = &net.TCPAddr{Port: 20000}
	sessions := []*session{connect(server, true), connect(floating, true)}
	dialer.LocalAddr = nil
	listed, err := h.k.ListSessions(t.Context(), []PortFilter{{Local: testPort}})
	must.Succeed(t, err)
	for _, s := range sessions {
		isOwn := func(l Session) bool { return l.Remote.String() == s.server.RemoteAddr().String() }
		got := h.k.Untranslated(t.Context(), listed[slices.IndexFunc(listed, isOwn)])
		if got.Local.String() != s.client.RemoteAddr().String() || got.Remote.String() != s.client.LocalAddr().String() {
			t.Errorf("%s -> %s is listed as %s -> %s", s.client.LocalAddr(), s.client.RemoteAddr(), got.Remote, got.Local)
		}
	}
	if got := h.k.CountTranslated(t.Context()); got != 2 {
		t.Errorf("%d connections were counted, want 2", got)
	}
	// Another firewall sees the address and the port that the client has used.
	family := map[bool]string{true: "ip", false: "ip6"}[server.Is4()]
	nft(t, h.ns, fmt.Sprintf("add table inet other { chain input { type filter hook input priority 0; tcp dport %d drop; "+
		"%s daddr %s tcp flags syn drop; }; }", testPort, family, server))
	connect(floating, true)
	nft(t, h.ns, "delete table inet other")

	// A firewall file that was saved from the running rules still loads at the next boot.
	nft(t, newHost(t).ns, "flush ruleset\n"+nft(t, h.ns, "list ruleset"))

	// A segment far outside the window does not end its session.
	nft(t, clientNS, fmt.Sprintf("add table inet stray { chain output { type filter hook output priority 0; "+
		"tcp dport %d tcp flags & psh == psh limit rate 1/hour burst 1 packets tcp sequence set tcp sequence ^ 0x10000000; }; }",
		proxyPort))
	sessions[0].mustRoundTrip()
	nft(t, clientNS, "delete table inet stray")

	// Sessions continue while a firewall's reload has deleted all tables.
	nft(t, h.ns, "flush ruleset")
	if h.k.RenewBypass(t.Context(), nil, lease) == nil {
		t.Error("the lease was renewed without its table")
	}
	for _, s := range sessions {
		s.mustRoundTrip()
	}
	must.Succeed(t, h.k.Install(t.Context()))
	h.open(Owner, longTTL)

	for _, changed := range []BypassLayout{
		{Server: server, Addresses: layout.Addresses, Clients: []netip.Prefix{netip.PrefixFrom(address("3"), client.Bits())}},
		{Server: server, Addresses: layout.Addresses, Clients: layout.Clients, Members: []netip.Addr{client.Addr()}},
	} {
		must.Succeed(t, h.k.RenewBypass(t.Context(), &changed, lease))
		connect(server, false)
	}
	must.Succeed(t, h.k.RenewBypass(t.Context(), &layout, lease))
	must.Succeed(t, h.k.SuspendBypass(t.Context()))
	connect(server, false)
	for _, s := range sessions {
		s.mustRoundTrip()
	}

	must.Succeed(t, h.k.CloseGate(t.Context()))
	for _, s := range sessions {
		expectDropped(t, "a request", s.sendRequest(shortTimeout))
		expectDropped(t, "a reply", s.sendReply(shortTimeout))
	}
	lease.New.For, lease.Sessions.For = MinRemaining, MinRemaining
	must.Succeed(t, h.k.RenewBypass(t.Context(), nil, lease))
	for _, s := range sessions {
		must.Succeed(t, s.client.SetDeadline(time.Now().Add(waitTimeout)))
		if _, err := s.fromServer.ReadByte(); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("a session whose lease has expired: %v", err)
		}
	}
	connect(server, false)
}
