//go:build integration || full

package hostfirewall

import (
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"pgha/internal/base/host"
)

// TestFindsOwnSockets reads this process's sockets from the real kernel.
func TestFindsOwnSockets(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	sockets, err := host.Sockets()
	if err != nil {
		t.Fatal(err)
	}
	addr := netip.MustParseAddrPort(l.Addr().String())
	i := slices.IndexFunc(sockets, func(s host.Socket) bool { return s.Local == addr && s.State == host.SocketListening })
	if i < 0 {
		t.Fatalf("%s is not among %d sockets", addr, len(sockets))
	}
	u, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = u.Close() })
	datagrams, err := host.UDPSockets()
	if err != nil || !slices.ContainsFunc(datagrams,
		func(s host.Socket) bool { return s.Local.String() == u.LocalAddr().String() && s.Remote.Port() == 0 }) {
		t.Errorf("%s is not among %d sockets of UDP: %v", u.LocalAddr(), len(datagrams), err)
	}
	comm, err := os.ReadFile("/proc/self/comm")
	if err != nil {
		t.Fatal(err)
	}
	name, _, _ := strings.Cut(strings.TrimSpace(string(comm)), "-")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if !socketInodes(name, []string{self})[sockets[i].Inode] {
		t.Errorf("the socket is not found among those of %q", name)
	}
	if socketInodes("no such program", []string{self})[sockets[i].Inode] {
		t.Error("the socket is found among those of another program")
	}
	if socketInodes(name, sshdPaths)[sockets[i].Inode] {
		t.Error("the socket of a program that has sshd's name alone is taken for sshd's")
	}
}
