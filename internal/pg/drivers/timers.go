package drivers

import (
	"errors"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Timers bound a client's waits. After a silent failure, a client needs Silence to notice it and Connect to give up that host.
type Timers struct {
	// Connect is the timeout for one host. It outlasts a failover, during which HAProxy holds new connections.
	Connect time.Duration
	// Silence is TCP_USER_TIMEOUT, which also covers data in flight and the TCP handshake. It exceeds the write lease: after a shorter
	// pause of the host, a session continues. It is 0 with a floating address, whose new holder resets the old connections.
	Silence time.Duration
	// KeepAlive covers a client that waits for a reply. Its probes end after Silence, also on systems without TCP_USER_TIMEOUT. An idle
	// session survives a loss of packets that is shorter than the time from the first probe to the last, which is at least 4 s.
	KeepAlive net.KeepAliveConfig
	// Host replaces the timers that a driver cannot set.
	Host HostTimers
}

// HostTimers are sysctls of the client's host. They are longer than a socket's timers, because they apply to other programs too.
type HostTimers struct {
	Retries   int // tcp_retries2
	KeepAlive net.KeepAliveConfig
}

// Silence returns how long Linux retransmits: it waits 200 ms at first, and twice as long after each retry.
func (h HostTimers) Silence() time.Duration {
	const firstWait = 200 * time.Millisecond
	return firstWait<<(h.Retries+1) - firstWait
}

func keepAlive(idle, interval time.Duration, count int) net.KeepAliveConfig {
	return net.KeepAliveConfig{Enable: true, Idle: idle, Interval: interval, Count: count}
}

// TimersFor returns the timers for a timing profile; an unknown profile gets those of fast.
func TimersFor(profile string, floating bool) Timers {
	const longestConnect = 30 * time.Second
	t := Timers{
		Connect: 5 * time.Second, KeepAlive: keepAlive(2*time.Second, time.Second, 5),
		Host: HostTimers{Retries: 5, KeepAlive: keepAlive(5*time.Second, 2*time.Second, 4)},
	}
	switch profile {
	case "steady":
		t.Connect = 15 * time.Second
		t.KeepAlive = keepAlive(4*time.Second, 2*time.Second, 3)
	case "wide":
		t.Connect = longestConnect
		t.KeepAlive = keepAlive(8*time.Second, 4*time.Second, 3)
		t.Host = HostTimers{Retries: 6, KeepAlive: keepAlive(9*time.Second, 4*time.Second, 4)}
	}
	t.Silence = t.KeepAlive.Idle + t.KeepAlive.Interval*time.Duration(t.KeepAlive.Count)
	if floating {
		t.Connect = longestConnect // there is no other host to try
		t.Silence = 0
	}
	return t
}

// Handshake is the timeout of a driver that times the TCP handshake separately. HAProxy completes that at once, even during a failover.
func (t Timers) Handshake() time.Duration { return t.Connect * 2 / 5 }

// Dialer returns a dialer with the socket options of the configuration for pgx.
func (t Timers) Dialer() *net.Dialer {
	setSilence := func(_, _ string, socket syscall.RawConn) error {
		var optionErr error
		err := socket.Control(func(fd uintptr) {
			optionErr = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(t.Silence.Milliseconds()))
		})
		return errors.Join(err, optionErr)
	}
	return &net.Dialer{Timeout: t.Connect, KeepAliveConfig: t.KeepAlive, Control: setSilence}
}
