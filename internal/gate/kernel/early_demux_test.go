//go:build integration || full

package kernel

import (
	"bufio"
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"

	"pgha/tests/kit/must"
)

func reuseAddress(_, _ string, c syscall.RawConn) error {
	var optionErr error
	err := c.Control(func(fd uintptr) {
		optionErr = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	})
	return errors.Join(err, optionErr)
}

// connectFromPort opens a session from the client's namespace, with a source port that other sessions may use too.
func (h *host) connectFromPort(source int, to netip.AddrPort) *session {
	h.t.Helper()
	dialer := net.Dialer{Timeout: waitTimeout, LocalAddr: &net.TCPAddr{Port: source}, Control: reuseAddress}
	s := &session{t: h.t, route: route{name: to.String()}}
	inNS(h.t, h.routes[2].from, func() (err error) {
		s.client, err = dialer.Dial("tcp", to.String())
		return err
	})
	s.server = <-h.conns
	h.t.Cleanup(func() { _, _ = s.client.Close(), s.server.Close() })
	s.fromServer, s.fromClient = bufio.NewReader(s.client), bufio.NewReader(s.server)
	return s
}

// TestSharedSourcePort connects from one port to two bypassed ports and to PostgreSQL's own. tests/checks/kernels runs it on a
// kernel that needs hidePortRule.
func TestSharedSourcePort(t *testing.T) {
	for _, network := range []string{"10.9.0.1/24", "fd00:9::1/64"} {
		prefix := netip.MustParsePrefix(network)
		t.Run(prefix.Addr().String(), func(t *testing.T) { checkSharedSourcePort(t, newHost(t), prefix.Addr(), prefix.Masked()) })
		t.Run(prefix.Addr().String()+" with the rules for old kernels", func(t *testing.T) {
			h := newHost(t)
			h.k.hidesPort = true
			checkSharedSourcePort(t, h, prefix.Addr(), prefix.Masked())
		})
	}
}

func TestKeepsEarlySocket(t *testing.T) {
	for release, want := range map[string]bool{
		"": true, "5.15.0-91-generic": true, "6.1.0-37-amd64": true, "6.8.0-1021-azure": true, "6.12.38+deb13-amd64": false, "7.0.0": false,
	} {
		if got := keepsEarlySocket(release); got != want {
			t.Errorf("%q: got %t, want %t", release, got, want)
		}
	}
}

func checkSharedSourcePort(t *testing.T, h *host, server netip.Addr, clients netip.Prefix) {
	const directPort = 5434
	layout := BypassLayout{Server: server, Addresses: []netip.Addr{server}, Clients: []netip.Prefix{clients}}
	lasting := BypassPorts{Ports: []uint16{proxyPort, directPort}, For: longTTL}
	must.Succeed(t, h.k.RenewBypass(t.Context(), &layout, BypassLease{New: lasting, Sessions: lasting}))
	h.open(Owner, longTTL)
	// Another firewall never sees the hidden port.
	nft(t, h.ns, "add table inet other { chain late { type filter hook prerouting priority 500; tcp dport 0 drop; }; "+
		"chain early { type filter hook input priority -500; tcp dport 0 drop; }; }")

	var sessions []*session
	for source, order := range map[int][]uint16{20000: {proxyPort, directPort, testPort}, 20001: {testPort, proxyPort}} {
		for _, port := range order {
			sessions = append(sessions, h.connectFromPort(source, netip.AddrPortFrom(server, port)))
		}
	}
	h.k.releaseNAT() // as when the daemon exits
	for _, s := range sessions {
		s.mustRoundTrip()
	}
	idle := h.connectFromPort(20001, netip.AddrPortFrom(server, directPort))

	must.Succeed(t, h.k.CloseGate(t.Context()))
	for _, s := range sessions {
		expectDropped(t, "a request", s.sendRequest(shortTimeout))
		expectDropped(t, "a reply", s.sendReply(shortTimeout))
	}
	if !h.k.hidesPort {
		return
	}
	nft(t, newHost(t).ns, "flush ruleset\n"+nft(t, h.ns, "list ruleset")) // a saved copy of these rules loads
	// While the table is replaced, a packet may miss a chain. It then passes the gate with the hidden port, and must not arrive.
	nft(t, h.ns, "delete table inet other; flush chain inet pgha_bypass restore_port")
	expectDropped(t, "a request with the hidden port", idle.sendRequest(shortTimeout))
}
