package host

import (
	"net"
	"net/netip"
	"testing"
)

// The kernel chooses 127.0.0.1 as the source for all of 127.0.0.0/8.
func TestDialPreferring(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for preferred, want := range map[string]string{"127.0.0.2": "127.0.0.2", "": "127.0.0.1", "::1": "127.0.0.1"} {
		own, _ := netip.ParseAddr(preferred)
		conn, err := DialPreferring(own)(t.Context(), "tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if from, _, _ := net.SplitHostPort(conn.LocalAddr().String()); from != want {
			t.Errorf("preferring %q connects from %s, want %s", preferred, from, want)
		}
		conn.Close()
	}
}
