package server

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"pgha/tests/kit/wait"
)

func TestCanAccept(t *testing.T) {
	for name, tc := range map[string]struct {
		class       sourceClass
		open, total int
		want        bool
	}{
		"a stranger":                             {classAnonymous, 0, 0, true},
		"a stranger's last":                      {classAnonymous, maxAnonymousConns - 1, maxTotalAnonymousConns - 1, true},
		"a stranger with many":                   {classAnonymous, maxAnonymousConns, maxAnonymousConns, false},
		"a stranger among many":                  {classAnonymous, 0, maxTotalAnonymousConns, false},
		"a member, whatever the strangers do":    {classMember, 0, maxTotalAnonymousConns, true},
		"a member with more than a stranger has": {classMember, maxMemberConns - 1, 0, true},
		"a guest with more than a stranger has":  {classSession, maxAnonymousConns, maxAnonymousConns, true},
		"a guest with many":                      {classSession, maxSessionConns, maxSessionConns, false},
		"a guest among many":                     {classSession, 0, maxTotalSessionConns, false},
		"a member that has gone wild":            {classMember, maxMemberConns, 0, false},
	} {
		if got := canAccept(tc.class, tc.open, tc.total); got != tc.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestSourcePrefix(t *testing.T) {
	for _, tc := range []struct {
		a, b  string
		class sourceClass
		same  bool
	}{
		{"10.0.0.1", "10.0.0.2", classAnonymous, false},
		{"fd00::1", "fd00::2", classAnonymous, true},
		{"fd00::1", "fd00::2", classMember, false},
		{"fd00::1", "fd00::2", classSession, false},
		{"fe80::1%eth0", "fe80::1%eth1", classMember, true},
		{"fd00::1", "fd00:0:0:1::1", classAnonymous, false},
	} {
		if got := sourcePrefix(netip.MustParseAddr(tc.a), tc.class) == sourcePrefix(netip.MustParseAddr(tc.b), tc.class); got != tc.same {
			t.Errorf("%s and %s are one source: %v", tc.a, tc.b, got)
		}
	}
}

// An anonymous source at its limit is refused, a member is not, and closing a connection frees its slot.
func TestLimitListener(t *testing.T) {
	wait.NoLeaks(t)
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &limitListener{Listener: inner, classify: func(a netip.Addr) sourceClass {
		if a == netip.MustParseAddr("127.0.0.2") {
			return classMember
		}
		return classAnonymous
	}}
	accepted := make(chan net.Conn, 1000)
	done := make(chan error, 1)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				done <- err
				return
			}
			accepted <- c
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
	isClosed := func(c net.Conn) bool {
		t.Helper()
		if err := c.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		_, err := c.Read(make([]byte, 1))
		return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
	}
	var held []net.Conn
	for range maxAnonymousConns {
		dial("127.0.0.1")
		held = append(held, <-accepted)
	}
	if !isClosed(dial("127.0.0.1")) {
		t.Error("a stranger holds more than it may")
	}
	for range maxAnonymousConns + 1 {
		dial("127.0.0.2")
		<-accepted
	}
	for range 2 { // closing twice frees only one slot
		if err := held[0].Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			t.Fatal(err)
		}
	}
	dial("127.0.0.1")
	next := <-accepted
	if !isClosed(dial("127.0.0.1")) {
		t.Error("closing one made room for two")
	}
	for _, c := range append(held, next) {
		_ = c.Close()
	}
	l.mu.Lock()
	if l.totals != [classMember]int{} || len(l.open) != 1 {
		t.Errorf("%v and %v are counted", l.totals, l.open)
	}
	l.mu.Unlock()
	if err := inner.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-done; !errors.Is(err, net.ErrClosed) {
		t.Error(err)
	}
	for len(accepted) > 0 {
		_ = (<-accepted).Close()
	}
}
