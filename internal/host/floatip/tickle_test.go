//go:build integration || full

package floatip

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// testHost is a network namespace.
type testHost struct{ ns netns.NsHandle }

// onOwnThread never unlocks the thread, so no other goroutine runs in the namespace that f leaves it in.
func onOwnThread(t *testing.T, f func() error) {
	t.Helper()
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		done <- f()
	}()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func newTestHost(t *testing.T) testHost {
	t.Helper()
	var h testHost
	onOwnThread(t, func() (err error) {
		h.ns, err = netns.New()
		return err
	})
	t.Cleanup(func() { h.ns.Close() })
	return h
}

func (h testHost) do(t *testing.T, f func() error) {
	t.Helper()
	onOwnThread(t, func() error {
		if err := netns.Set(h.ns); err != nil {
			return err
		}
		return f()
	})
}

func (h testHost) shell(t *testing.T, script string) {
	t.Helper()
	h.do(t, func() error {
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", script, err, out)
		}
		return nil
	})
}

// forget closes a connection without a packet, as a power cut does.
func forget(conn *net.TCPConn) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var repairErr error
	err = raw.Control(func(fd uintptr) { repairErr = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_REPAIR, 1) })
	return errors.Join(err, repairErr, conn.Close())
}

// TestTickle lets the client's kernel judge the segments. It ignores one with a wrong checksum.
func TestTickle(t *testing.T) {
	const statefulFirewall = `nft 'table inet test { chain in { type filter hook input priority 0;
		meta l4proto tcp ct state invalid drop; }; }'`
	for name, c := range map[string]struct {
		network  netip.Prefix
		firewall string
	}{
		"IPv4":                     {netip.MustParsePrefix("10.0.0.0/24"), "true"},
		"IPv6":                     {netip.MustParsePrefix("fd00::/64"), "true"},
		"IPv4, stateful firewalls": {netip.MustParsePrefix("10.0.0.0/24"), statefulFirewall},
		"IPv6, stateful firewalls": {netip.MustParsePrefix("fd00::/64"), statefulFirewall},
	} {
		t.Run(name, func(t *testing.T) { testTickle(t, c.network, c.firewall) })
	}
}

func testTickle(t *testing.T, network netip.Prefix, firewall string) {
	floating := network.Addr().Next()
	clientAddr := floating.Next()
	server, client := newTestHost(t), newTestHost(t)
	server.shell(t, fmt.Sprintf("ip link add eth0 type veth peer name eth0 netns /proc/%d/fd/%d", os.Getpid(), client.ns))
	for h, a := range map[testHost]netip.Addr{server: floating, client: clientAddr} {
		h.shell(t, fmt.Sprintf("echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_dad; ip link set lo up; ip link set eth0 up; "+
			"ip address add %s/%d dev eth0", a, network.Bits()))
	}
	client.shell(t, firewall)

	var listener *net.TCPListener
	var socket int
	server.do(t, func() (err error) {
		path := filepath.Join(t.TempDir(), "s")
		if socket, err = OpenSocket(path, func() error { return SendRawSocket(path, floating.Is6()) }); err != nil {
			return err
		}
		listener, err = net.ListenTCP("tcp", &net.TCPAddr{Port: 5432})
		return err
	})
	defer unix.Close(socket)
	defer listener.Close()

	// The packets for a client that is down come first, and must not block the others.
	var list []Connection
	for port := range uint16(1000) {
		list = append(list, Connection{netip.AddrPortFrom(clientAddr.Next(), 10000+port), 5432})
	}
	connect := func() (near net.Conn, far *net.TCPConn) {
		client.do(t, func() (err error) {
			dialer := net.Dialer{KeepAlive: -1, Timeout: time.Minute}
			if near, err = dialer.Dial("tcp", netip.AddrPortFrom(floating, 5432).String()); err != nil {
				return err
			}
			far, err = listener.AcceptTCP()
			return err
		})
		t.Cleanup(func() { near.Close() })
		near.SetDeadline(time.Now().Add(20 * time.Second))
		list = append(list, Connection{netip.MustParseAddrPort(near.LocalAddr().String()), 5432})
		return near, far
	}
	alive, aliveFar := connect()
	defer aliveFar.Close()
	var old []net.Conn
	for range 20 { // with random initial numbers, so that each pair of tickleNumbers is needed
		near, far := connect()
		if err := forget(far); err != nil {
			t.Fatal(err)
		}
		old = append(old, near)
	}
	server.shell(t, firewall)

	if err := Tickle(t.Context(), socket, floating, list); err != nil {
		t.Fatal(err)
	}
	for _, conn := range old {
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Fatalf("an old connection: %v", err)
		}
	}
	_, writeErr := aliveFar.Write([]byte{1})
	if _, err := alive.Read(make([]byte, 1)); err != nil || writeErr != nil {
		t.Errorf("the live connection: %v, %v", writeErr, err)
	}
	if Tickle(t.Context(), socket, floating, []Connection{{}}) == nil {
		t.Error("a connection without a client was accepted")
	}
}
