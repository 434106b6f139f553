//go:build integration || full

package kernel

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"pgha/internal/gate"
	"pgha/tests/kit/must"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/wait"
)

const (
	testPort uint16 = 5442
	// waitTimeout is for events that must happen, shortTimeout for events that must not.
	waitTimeout  = 60 * time.Second
	shortTimeout = 150 * time.Millisecond
	// longTTL outlasts every test.
	longTTL = time.Hour
)

// host is a network namespace with a gated server, linked to a client namespace.
type host struct {
	t      *testing.T
	ns     netns.NsHandle
	k      *Kernel
	routes []route
	// conns are the server's ends of the connections, in order.
	conns chan net.Conn
}

// route is a network path to the server.
type route struct {
	name string
	from netns.NsHandle
	addr string
}

// newHost creates a host, installs its gate, and listens on the port on all addresses.
func newHost(t *testing.T) *host {
	t.Helper()
	server, client := newNS(t), newNS(t)
	hs, hc := newHandle(t, server), newHandle(t, client)
	err := hs.LinkAdd(&netlink.Veth{
		LinkAttrs: netlink.LinkAttrs{Name: "eth0"}, PeerName: "eth0", PeerNamespace: netlink.NsFd(client),
	})
	if err != nil {
		t.Fatalf("make veth: %v", err)
	}
	configureLink(t, hs, "10.9.0.1/24", "fd00:9::1/64")
	configureLink(t, hc, "10.9.0.2/24", "fd00:9::2/64")
	for _, end := range []*netlink.Handle{hs, hc} {
		wait.Until(t, "the cable to carry", func() bool { // the link comes up asynchronously
			link, err := end.LinkByName("eth0")
			return err == nil && link.Attrs().OperState == netlink.OperUp
		})
	}
	h := &host{t: t, ns: server, k: newKernel(t, server, testPort), conns: make(chan net.Conn, 64), routes: []route{
		{"loopback4", server, "127.0.0.1"}, {"loopback6", server, "::1"},
		{"veth4", client, "10.9.0.1"}, {"veth6", client, "fd00:9::1"},
	}}
	must.Succeed(t, h.k.Install(t.Context()))
	var l net.Listener
	inNS(t, server, func() (err error) {
		l, err = net.Listen("tcp", fmt.Sprintf(":%d", testPort))
		return err
	})
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			h.conns <- c
		}
	}()
	return h
}

func newKernel(t testing.TB, ns netns.NsHandle, port uint16, opts ...Option) *Kernel {
	t.Helper()
	k, err := New(slog.New(slog.NewTextHandler(t.Output(), nil)), port, append(opts, InNetNS(int(ns)))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := k.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return k
}

func deadlineIn(d time.Duration) gate.Instant { return gate.SystemClock{}.Now().Add(d) }

func (h *host) open(role Role, d time.Duration) {
	h.t.Helper()
	must.Succeed(h.t, h.k.Open(context.Background(), role, deadlineIn(d)))
}

// openBriefly opens the gate for a very short time, retrying if a busy machine misses the deadline.
func (h *host) openBriefly(role Role) {
	h.t.Helper()
	wait.Until(h.t, "the gate is opened in time", func() bool {
		err := h.k.Open(context.Background(), role, deadlineIn(2*MinRemaining))
		if err != nil && !errors.Is(err, ErrExpired) {
			h.t.Fatal(err)
		}
		return err == nil
	})
}

func (h *host) state() State {
	h.t.Helper()
	s, err := h.k.Read(context.Background())
	must.Succeed(h.t, err)
	return s
}

func (h *host) dropped() uint64 {
	h.t.Helper()
	return h.state().Dropped.Packets
}

func (h *host) waitClosed() {
	h.t.Helper()
	wait.Until(h.t, "the gate is shut", func() bool { return !h.state().Open })
}

// session is a connection to the server, seen from both ends.
type session struct {
	t              *testing.T
	route          route
	client, server net.Conn
	fromClient     *bufio.Reader
	fromServer     *bufio.Reader
}

func (h *host) dial(w route, timeout time.Duration) (net.Conn, error) {
	h.t.Helper()
	var conn net.Conn
	var dialErr error
	inNS(h.t, w.from, func() error {
		conn, dialErr = (&net.Dialer{Timeout: timeout}).Dial("tcp", net.JoinHostPort(w.addr, strconv.Itoa(int(testPort))))
		return nil
	})
	if conn != nil {
		h.t.Cleanup(func() { _ = conn.Close() })
	}
	return conn, dialErr
}

func (h *host) connect(w route) *session {
	h.t.Helper()
	c, err := h.dial(w, waitTimeout)
	if err != nil {
		h.t.Fatalf("%s: connect: %v", w.name, err)
	}
	s := &session{t: h.t, route: w, client: c, server: <-h.conns, fromServer: bufio.NewReader(c)}
	h.t.Cleanup(func() { _ = s.server.Close() })
	s.fromClient = bufio.NewReader(s.server)
	return s
}

func (h *host) connectAll() []*session {
	h.t.Helper()
	var all []*session
	for _, w := range h.routes {
		all = append(all, h.connect(w))
	}
	return all
}

// exchange sends a line from one end to the other and reads it there.
func exchange(from, to net.Conn, r *bufio.Reader, timeout time.Duration) error {
	const line = "COMMIT\n"
	if _, err := from.Write([]byte(line)); err != nil {
		return err
	}
	return receive(to, r, line, timeout)
}

func receive(conn net.Conn, r *bufio.Reader, line string, timeout time.Duration) error {
	if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	got, err := r.ReadString('\n')
	if err == nil && got != line {
		err = fmt.Errorf("received %q, want %q", got, line)
	}
	return err
}

func (s *session) sendRequest(timeout time.Duration) error {
	return exchange(s.client, s.server, s.fromClient, timeout)
}

func (s *session) sendReply(timeout time.Duration) error {
	return exchange(s.server, s.client, s.fromServer, timeout)
}

func (s *session) mustRoundTrip() {
	s.t.Helper()
	if err := errors.Join(s.sendRequest(waitTimeout), s.sendReply(waitTimeout)); err != nil {
		s.t.Fatalf("%s: talk: %v", s.route.name, err)
	}
}

// expectAllDropped checks that existing sessions are blocked in both directions, and new connections on every route.
func (h *host) expectAllDropped(sessions []*session) {
	h.t.Helper()
	for _, s := range sessions {
		before := h.dropped()
		expectDropped(h.t, s.route.name+": a request", s.sendRequest(shortTimeout))
		expectDropped(h.t, s.route.name+": an answer", s.sendReply(shortTimeout))
		wait.Until(h.t, s.route.name+": both are counted as dropped", func() bool { return h.dropped() >= before+2 })
	}
	for _, w := range h.routes {
		h.expectDialDropped(w)
	}
}

// expectDialDropped checks that a new connection is dropped and counted. It retries, because on a busy machine the dial can time
// out before a packet is sent.
func (h *host) expectDialDropped(w route) {
	h.t.Helper()
	before := h.dropped()
	wait.Until(h.t, w.name+": a new connection is counted as dropped", func() bool {
		_, err := h.dial(w, shortTimeout)
		expectDropped(h.t, w.name+": a new connection", err)
		return !timedOut(err) || h.dropped() > before
	})
}

func timedOut(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) || isTimeout(err) }

func isTimeout(err error) bool {
	var ne net.Error
	return errors.As(err, &ne) && ne.Timeout()
}

// inNS runs do on a dedicated thread in the namespace. The thread is never unlocked, so no other goroutine runs in the namespace.
func inNS(t testing.TB, ns netns.NsHandle, do func() error) {
	t.Helper()
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		if err := netns.Set(ns); err != nil {
			done <- err
			return
		}
		done <- do()
	}()
	must.Succeed(t, <-done)
}

// newNS creates an empty network namespace with loopback up, for the duration of the test.
func newNS(t testing.TB) netns.NsHandle {
	t.Helper()
	var ns netns.NsHandle
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		var err error
		ns, err = netns.New()
		done <- err
	}()
	if err := <-done; err != nil {
		t.Fatalf("make network namespace: %v", err)
	}
	t.Cleanup(func() {
		if err := ns.Close(); err != nil {
			t.Errorf("close network namespace: %v", err)
		}
	})
	h := newHandle(t, ns)
	lo, err := h.LinkByName("lo")
	must.Succeed(t, err)
	must.Succeed(t, h.LinkSetUp(lo))
	return ns
}

func newHandle(t testing.TB, ns netns.NsHandle) *netlink.Handle {
	t.Helper()
	h, err := netlink.NewHandleAt(ns)
	if err != nil {
		t.Fatalf("open netlink in namespace: %v", err)
	}
	t.Cleanup(h.Close)
	return h
}

func configureLink(t *testing.T, h *netlink.Handle, addrs ...string) {
	t.Helper()
	link, err := h.LinkByName("eth0")
	must.Succeed(t, err)
	for _, a := range addrs {
		addr, err := netlink.ParseAddr(a)
		must.Succeed(t, err)
		addr.Flags = 0x02 // IFA_F_NODAD: usable at once
		must.Succeed(t, h.AddrAdd(link, addr))
	}
	must.Succeed(t, h.LinkSetUp(link))
}

// nft runs the nft tool, which product code never does.
func nft(t testing.TB, ns netns.NsHandle, commands ...string) string {
	t.Helper()
	var out []byte
	inNS(t, ns, func() (err error) {
		cmd := exec.Command("nft", "-f", "-")
		cmd.Stdin = strings.NewReader(strings.Join(commands, "\n"))
		if out, err = cmd.CombinedOutput(); err != nil {
			t.Logf("nft: %s", out)
		}
		return err
	})
	return string(out)
}

// expectDropped checks that traffic sent to a closed gate ended with a timeout.
func expectDropped(t *testing.T, traffic string, err error) {
	t.Helper()
	if err == nil {
		safety.SplitBrain.Errorf(t, "%s passed the closed gate", traffic)
	} else if !timedOut(err) {
		t.Errorf("%s failed with %v, want a timeout", traffic, err)
	}
}
