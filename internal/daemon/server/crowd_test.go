package server

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"pgha/tests/wait"
)

func TestMayEnter(t *testing.T) {
	for what, tc := range map[string]struct {
		who       standing
		open, all int
		want      bool
	}{
		"a stranger":                             {stranger, 0, 0, true},
		"a stranger's last":                      {stranger, strangerConns - 1, strangersConns - 1, true},
		"a stranger with many":                   {stranger, strangerConns, strangerConns, false},
		"a stranger among many":                  {stranger, 0, strangersConns, false},
		"a member, whatever the strangers do":    {member, 0, strangersConns, true},
		"a member with more than a stranger has": {member, memberConns - 1, 0, true},
		"a guest with more than a stranger has":  {guest, strangerConns, strangerConns, true},
		"a guest with many":                      {guest, guestConns, guestConns, false},
		"a guest among many":                     {guest, 0, guestsConns, false},
		"a member that has gone wild":            {member, memberConns, 0, false},
	} {
		if got := mayEnter(tc.who, tc.open, tc.all); got != tc.want {
			t.Errorf("%s: %v", what, got)
		}
	}
}

func TestSource(t *testing.T) {
	for _, tc := range []struct {
		a, b string
		who  standing
		same bool
	}{
		{"10.0.0.1", "10.0.0.2", stranger, false},
		{"fd00::1", "fd00::2", stranger, true},
		{"fd00::1", "fd00::2", member, false},
		{"fd00::1", "fd00::2", guest, false},
		{"fe80::1%eth0", "fe80::1%eth1", member, true},
		{"fd00::1", "fd00:0:0:1::1", stranger, false},
	} {
		if got := source(netip.MustParseAddr(tc.a), tc.who) == source(netip.MustParseAddr(tc.b), tc.who); got != tc.same {
			t.Errorf("%s and %s are one source: %v", tc.a, tc.b, got)
		}
	}
}

// TestCrowd: a stranger that holds all it can get open is refused more, a member
// is not, and what is closed makes room.
func TestCrowd(t *testing.T) {
	wait.NoLeaks(t)
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &crowd{Listener: inner, who: func(a netip.Addr) standing {
		if a == netip.MustParseAddr("127.0.0.2") {
			return member
		}
		return stranger
	}}
	taken := make(chan net.Conn, 1000)
	ended := make(chan error, 1)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				ended <- err
				return
			}
			taken <- c
		}
	}()
	dial := func(from string) net.Conn {
		t.Helper()
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		c, err := d.Dial("tcp", inner.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	shut := func(c net.Conn) bool {
		t.Helper()
		if err := c.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		_, err := c.Read(make([]byte, 1))
		return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
	}
	var held []net.Conn
	for range strangerConns {
		dial("127.0.0.1")
		held = append(held, <-taken)
	}
	if !shut(dial("127.0.0.1")) {
		t.Error("a stranger holds more than it may")
	}
	for range strangerConns + 1 {
		dial("127.0.0.2")
		<-taken
	}
	for range 2 { // closing twice makes room once
		if err := held[0].Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			t.Fatal(err)
		}
	}
	dial("127.0.0.1")
	again := <-taken
	if !shut(dial("127.0.0.1")) {
		t.Error("closing one made room for two")
	}
	for _, c := range append(held, again) {
		_ = c.Close()
	}
	l.mu.Lock()
	if l.all != [member]int{} || len(l.open) != 1 {
		t.Errorf("%v and %v are counted", l.all, l.open)
	}
	l.mu.Unlock()
	if err := inner.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; !errors.Is(err, net.ErrClosed) {
		t.Error(err)
	}
	for len(taken) > 0 {
		_ = (<-taken).Close()
	}
}
