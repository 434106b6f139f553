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
	// KeepAlive covers a client that waits for a reply.
	KeepAlive net.KeepAliveConfig
}

// TimersFor returns the timers for a timing profile; an unknown profile gets those of fast.
func TimersFor(profile string, floating bool) Timers {
	const longestConnect = 30 * time.Second
	t := Timers{Connect: 5 * time.Second, Silence: 5 * time.Second}
	switch profile {
	case "steady":
		t = Timers{Connect: 15 * time.Second, Silence: 10 * time.Second}
	case "wide":
		t = Timers{Connect: longestConnect, Silence: 20 * time.Second}
	}
	// The probes end after Silence, also on systems without TCP_USER_TIMEOUT.
	interval := t.Silence / 5
	t.KeepAlive = net.KeepAliveConfig{Enable: true, Idle: 2 * interval, Interval: interval, Count: 3}
	if floating {
		t.Connect = longestConnect // there is no other host to try
		t.Silence = 0
	}
	return t
}

// Handshake is the timeout of a driver that times the TCP handshake separately. HAProxy completes that at once, even during a failover.
func (t Timers) Handshake() time.Duration { return t.Connect * 2 / 5 }

// Reply replaces Silence in drivers that can only limit the wait for a reply. It also ends long statements, so it takes the time that
// Handshake saves.
func (t Timers) Reply() time.Duration { return t.Silence * 8 / 5 }

// JavaReply is Reply for JDBC. Java waits that long twice: for the reply, and again when it closes the TLS connection.
func (t Timers) JavaReply() time.Duration { return t.Reply() / 2 }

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
