package gatekeeper

import (
	"crypto/tls"
	"net"
	"testing"
	"time"

	"pgha/tests/kit/must"
)

func TestPing(t *testing.T) {
	const hostTimeout, never = time.Second, time.Hour
	for _, tc := range []struct {
		name          string
		answersAfter  time.Duration
		daemonTimeout time.Duration
		alive         bool
	}{
		{"no daemon listens", 0, never, true},
		{"the daemon needs longer than the kernel may", hostTimeout * 3 / 2, never, true},
		{"the daemon hangs", never, 10 * time.Millisecond, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			must.Succeed(t, err)
			// The kernel completes the TCP handshake by itself. It resets the connection when the listener closes.
			answer := func() { _ = l.Close() }
			defer answer()
			defer time.AfterFunc(tc.answersAfter, answer).Stop()
			config := &tls.Config{ServerName: "127.0.0.1", MinVersion: tls.VersionTLS13}
			if alive := ping(t.Context(), l.Addr().String(), config, hostTimeout, tc.daemonTimeout); alive != tc.alive {
				t.Errorf("alive = %t, want %t", alive, tc.alive)
			}
		})
	}
}
