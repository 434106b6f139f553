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
		serve         func(net.Listener)
		daemonTimeout time.Duration
		alive         bool
	}{
		{"no daemon listens", func(l net.Listener) { _ = l.Close() }, never, true},
		{"the daemon hangs", func(net.Listener) {}, 10 * time.Millisecond, false},
		{"the daemon answers later than the host must", func(l net.Listener) { go refuseHandshake(l, hostTimeout*3/2) }, never, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			must.Succeed(t, err)
			defer func() { _ = l.Close() }()
			tc.serve(l)
			config := &tls.Config{ServerName: "127.0.0.1", MinVersion: tls.VersionTLS13}
			if alive := ping(t.Context(), l.Addr().String(), config, hostTimeout, tc.daemonTimeout); alive != tc.alive {
				t.Errorf("alive = %t, want %t", alive, tc.alive)
			}
		})
	}
}

// refuseHandshake closes the first connection after a delay.
func refuseHandshake(l net.Listener, delay time.Duration) {
	if conn, err := l.Accept(); err == nil {
		time.Sleep(delay)
		_ = conn.Close()
	}
}
