//go:build integration || full

package kernel

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netns"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// pooledHost is a primary's host with the listeners of HAProxy and of a pooler.
type pooledHost struct {
	*host
	layout          BypassLayout
	lease           BypassLease
	pooler          net.Listener
	proxied, pooled chan net.Conn
}

func newPooledHost(t *testing.T) *pooledHost {
	server := netip.MustParseAddr("10.9.0.1")
	p := PoolerLayout{ClientPort: proxyPort, UID: uint32(os.Getuid()),
		Listener: netip.MustParseAddrPort("127.0.0.2:5443"), Route: netip.MustParseAddrPort("127.0.0.1:5443")}
	both := BypassPorts{Ports: []uint16{p.ClientPort, p.Route.Port()}, For: longTTL}
	h := &pooledHost{
		host: newHost(t), proxied: make(chan net.Conn, 16), pooled: make(chan net.Conn, 16),
		layout: BypassLayout{Server: server, Addresses: []netip.Addr{server}, Members: []netip.Addr{server}, Pooler: p},
		lease:  BypassLease{Pooled: both, Sessions: both, Untracked: BypassPorts{Ports: []uint16{testPort}, For: longTTL}},
	}
	h.listen(":5432", h.proxied)
	h.listen(p.Route.String(), h.proxied)
	h.pooler = h.listen(p.Listener.String(), h.pooled)
	h.open(Owner, longTTL)
	return h
}

func (h *pooledHost) listen(address string, accepted chan<- net.Conn) (l net.Listener) {
	var config net.ListenConfig
	config.SetMultipathTCP(false)
	inNS(h.t, h.ns, func() (err error) {
		l, err = config.Listen(h.t.Context(), "tcp", address)
		return err
	})
	h.t.Cleanup(func() { _ = l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			accepted <- c
		}
	}()
	return l
}

func (h *pooledHost) renew() {
	h.t.Helper()
	must.Succeed(h.t, h.k.RenewBypass(h.t.Context(), &h.layout, h.lease))
}

// reach connects to an address, and requires that the named program accepts the connection.
func (h *pooledHost) reach(from netns.NsHandle, address, want string) *session {
	h.t.Helper()
	s := &session{t: h.t, route: route{name: want}}
	inNS(h.t, from, func() (err error) {
		s.client, err = net.DialTimeout("tcp", address, waitTimeout)
		return err
	})
	var got string
	select {
	case s.server = <-h.conns:
		got = "PostgreSQL"
	case s.server = <-h.proxied:
		got = "HAProxy"
	case s.server = <-h.pooled:
		got = "PgBouncer"
	}
	h.t.Cleanup(func() { _, _ = s.client.Close(), s.server.Close() })
	if got != want {
		h.t.Fatalf("a connection to %s reaches %s, want %s", address, got, want)
	}
	s.fromServer, s.fromClient = bufio.NewReader(s.client), bufio.NewReader(s.server)
	s.mustRoundTrip()
	return s
}

func (h *pooledHost) clientReaches(want string) *session {
	h.t.Helper()
	return h.reach(h.routes[2].from, "10.9.0.1:5432", want)
}

func (h *pooledHost) poolerReaches(want string) *session {
	h.t.Helper()
	return h.reach(h.ns, h.layout.Pooler.Route.String(), want)
}

func (s *session) mustBeReset() {
	s.t.Helper()
	must.Succeed(s.t, s.client.SetDeadline(time.Now().Add(waitTimeout)))
	if _, err := s.fromServer.ReadByte(); !errors.Is(err, syscall.ECONNRESET) {
		s.t.Errorf("the client read %v, want a reset", err)
	}
}

func TestBypassToPooler(t *testing.T) {
	h := newPooledHost(t)
	h.renew()
	older := h.clientReaches("HAProxy")
	if MakeTransparent(os.Getpid(), netip.MustParseAddrPort("127.0.0.3:5443")) == nil {
		t.Error("a missing listener is not reported")
	}
	must.Succeed(t, MakeTransparent(os.Getpid(), h.layout.Pooler.Listener))
	direct := h.clientReaches("PgBouncer")
	older.mustRoundTrip()
	if got := h.k.CountTranslated(t.Context()); got != 1 {
		t.Errorf("%d connections were counted, want 1", got)
	}
	nft(t, newHost(t).ns, "flush ruleset\n"+nft(t, h.ns, "list ruleset")) // saved rules load again

	nft(t, h.ns, "add table inet other { chain input { type filter hook input priority 0; tcp dport 5432 drop; }; }")
	inNS(t, h.routes[2].from, func() error {
		if _, err := net.DialTimeout("tcp", "10.9.0.1:5432", shortTimeout); !timedOut(err) {
			t.Errorf("a client of a port that a firewall blocks: %v", err)
		}
		return nil
	})
	nft(t, h.ns, "delete table inet other")

	must.Succeed(t, h.k.SuspendBypass(t.Context()))
	h.clientReaches("HAProxy")
	must.Succeed(t, h.k.CloseGate(t.Context()))
	must.Succeed(t, h.k.RemoveBypass(t.Context()))
	direct.mustRoundTrip()

	h.renew()
	direct.mustRoundTrip()
	must.Succeed(t, h.pooler.Close())
	h.clientReaches("HAProxy")
}

func TestBypassFromPooler(t *testing.T) {
	h := newPooledHost(t)
	sessions := []*session{h.poolerReaches("HAProxy"), h.reach(h.ns, "10.9.0.1:5442", "PostgreSQL")}
	h.renew()
	direct := h.poolerReaches("PostgreSQL")
	if seen := direct.server.RemoteAddr().String(); !strings.HasPrefix(seen, "10.9.0.1:") {
		t.Errorf("PostgreSQL sees the pooler as %s", seen)
	}
	must.Succeed(t, h.k.SuspendBypass(t.Context()))
	h.poolerReaches("HAProxy")
	h.layout.Pooler.UID++
	h.renew()
	h.poolerReaches("HAProxy")
	for _, s := range append(sessions, direct) {
		s.mustRoundTrip()
	}
	nft(t, h.ns, "flush ruleset")
	direct.mustRoundTrip()
}

func TestBypassFromPoolerIsFenced(t *testing.T) {
	for name, end := range map[string]func(*pooledHost) error{
		"by the daemon": func(h *pooledHost) error {
			_, err := h.k.KillSessions(h.t.Context())
			return err
		},
		"by expiry": func(h *pooledHost) error {
			h.lease.Sessions.For = MinRemaining
			return h.k.RenewBypass(h.t.Context(), nil, h.lease)
		},
		"by a version without these rules": func(h *pooledHost) error {
			h.layout.Pooler, h.lease.Sessions.Ports = PoolerLayout{}, []uint16{proxyPort}
			return h.k.RenewBypass(h.t.Context(), &h.layout, h.lease)
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newPooledHost(t)
			h.renew()
			s := h.poolerReaches("PostgreSQL")
			must.Succeed(t, h.k.CloseGate(t.Context()))
			expectDropped(t, "a request", s.sendRequest(shortTimeout))
			expectDropped(t, "a reply", s.sendReply(shortTimeout))
			must.Succeed(t, end(h))
			s.mustBeReset()
		})
	}
}

func TestBypassFromPoolerReachesNoReplica(t *testing.T) {
	h := newPooledHost(t)
	h.renew()
	must.Succeed(t, h.k.CloseGate(t.Context()))
	result := make(chan error, 1)
	go inNS(t, h.ns, func() error {
		_, err := net.DialTimeout("tcp", h.layout.Pooler.Route.String(), waitTimeout)
		result <- err
		return nil
	})
	wait.Until(t, "the gate drops the attempt", func() bool { return h.dropped() > 0 })
	must.Succeed(t, h.k.SuspendBypass(t.Context()))
	h.open(Replica, longTTL)
	if err := <-result; !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("the attempt ended with %v, want a refusal", err)
	}
	h.poolerReaches("HAProxy")
}

func TestWithholdFromPooler(t *testing.T) {
	h := newPooledHost(t)
	h.renew()
	s := h.poolerReaches("PostgreSQL")
	seen := netip.MustParseAddrPort(s.server.RemoteAddr().String())
	must.Succeed(t, h.k.Withhold(t.Context(), []netip.AddrPort{seen}, 0))
	_, err := io.WriteString(s.server, "success\n")
	must.Succeed(t, err)
	if err := receive(s.client, s.fromServer, "success\n", shortTimeout); !timedOut(err) {
		t.Errorf("reading a withheld reply: %v, want a timeout", err)
	}
	must.Succeed(t, h.k.Disconnect(map[netip.AddrPort]bool{seen: true}))
	s.mustBeReset()
}
