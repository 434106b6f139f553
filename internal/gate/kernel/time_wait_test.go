//go:build integration || full

package kernel

import (
	"io"
	"net"
	"net/netip"
	"testing"

	"pgha/tests/kit/wait"
)

func TestDropTimeWait(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	local := netip.MustParseAddrPort(listener.Addr().String())
	client, err := net.Dial("tcp", local.String())
	if err != nil {
		t.Fatal(err)
	}
	server, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	server.Close() // the end that closes first enters TIME_WAIT
	_, _ = io.ReadAll(client)
	client.Close()
	drop := func() int {
		dropped, err := new(Kernel).DropTimeWait(t.Context(), local.Addr(), []PortFilter{{Local: local.Port()}})
		if err != nil {
			t.Fatal(err)
		}
		return dropped
	}
	wait.Until(t, "a socket in TIME_WAIT", func() bool { return drop() == 1 })
	if drop() != 0 {
		t.Error("the socket is still there")
	}
}
