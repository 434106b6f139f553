//go:build full

package faults

import (
	"context"
	"io"
	"net"
	"net/netip"
	"testing"

	"pgha/tests/kit/lab"
)

// newCapturedHost creates a host that runs serve on ports 5442 and 5443, and captures port 5442.
func newCapturedHost(t *testing.T, history *History, serve func(net.Conn)) (*lab.Lab, *lab.Host, *Capture) {
	t.Helper()
	ctx := timeoutContext(t, waitTimeout)
	l, err := lab.New(ctx, lab.Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	h, err := l.AddHost(ctx, "aa", lab.HostOptions{})
	if err != nil {
		t.Fatal(err)
	}
	c, err := StartCapture(h.InNetwork, 5442, history.At)
	if err != nil {
		t.Fatal(err)
	}
	for _, port := range []string{":5442", ":5443"} {
		var ln net.Listener
		if err := h.InNetwork(func() (err error) {
			ln, err = net.Listen("tcp4", port)
			return err
		}); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = ln.Close() })
		go func() {
			for {
				conn, err := ln.Accept()
				if err != nil {
					return
				}
				serve(conn)
				_ = conn.Close()
			}
		}()
	}
	return l, h, c
}

// The capture must miss no packet of a database copy, even while its reader gets no CPU.
func TestCaptureBuffersDatabaseCopy(t *testing.T) {
	const megabytes = 300
	l, h, c := newCapturedHost(t, NewHistory(), func(conn net.Conn) {
		block := make([]byte, 1<<20)
		for range megabytes {
			_, _ = conn.Write(block) // the receiver checks the byte count
		}
	})
	conn, err := l.Dial(timeoutContext(t, waitTimeout), "tcp", net.JoinHostPort(h.Addr().String(), "5442"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	c.mu.Lock()
	copied, err := io.Copy(io.Discard, conn)
	c.mu.Unlock()
	if err != nil || copied != megabytes<<20 {
		t.Fatalf("copied %d bytes: %v", copied, err)
	}
	packets, err := c.Stop()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range packets {
		copied -= int64(p.Bytes)
	}
	if copied > 0 {
		t.Errorf("%d bytes were not seen", copied)
	}
}

// The capture must contain exactly the packets sent from its port, to both local and remote clients.
func TestCaptureRecordsOutgoingPackets(t *testing.T) {
	ctx, history := timeoutContext(t, waitTimeout), NewHistory()
	l, h, c := newCapturedHost(t, history, func(conn net.Conn) { _, _ = io.CopyN(conn, conn, 5) })
	var want []Packet
	before := history.Now()
	for link, dial := range map[string]func(context.Context, string, string) (net.Conn, error){"eth0": l.Dial, "lo": h.Dial} {
		for _, port := range []string{"5442", "5443"} {
			conn, err := dial(ctx, "tcp", net.JoinHostPort(h.Addr().String(), port))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.WriteString(conn, "hello"); err != nil {
				t.Fatal(err)
			}
			if b, err := io.ReadAll(conn); string(b) != "hello" {
				t.Fatalf("got %q, %v", b, err)
			}
			if port == "5442" {
				to := conn.LocalAddr().(*net.TCPAddr).AddrPort()
				from := netip.AddrPortFrom(h.Addr(), 5442)
				want = append(want, Packet{Link: link, From: from, To: to, SYN: true}, Packet{Link: link, From: from, To: to, Bytes: 5})
			}
			_ = conn.Close()
		}
	}
	after := history.Now()
	got, err := c.Stop()
	if err != nil {
		t.Fatal(err)
	}
	if len(got) != len(want) {
		t.Fatalf("captured %+v, want %+v", got, want)
	}
	for i, p := range got {
		if p.At < before-ms || p.At > after+ms {
			t.Errorf("packet of %v, sent between %v and %v", p.At, before, after)
		}
		if p.At = 0; p != want[i] {
			t.Errorf("captured %+v, want %+v", p, want[i])
		}
	}
}
