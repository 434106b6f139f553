// Package netpath examines the network path to a TCP port.
//
// It judges only by the acknowledgements of the other host's kernel, so a busy or hung server is never taken for a broken path.
// It needs neither ICMP nor privileges.
package netpath

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/poll"
)

// State is the result of a probe.
type State string

// The values of [State].
const (
	Open       State = "open"
	Refused    State = "refused"     // nothing listens, or a firewall rejects the connection
	Silent     State = "silent"      // the host is down, or packets are dropped
	DropsLarge State = "drops_large" // an MTU black hole: small packets arrive, and full ones vanish without an ICMP error
)

const (
	// patience covers one retransmission of a SYN, and several of a segment.
	patience    = 1500 * time.Millisecond
	ackInterval = 10 * time.Millisecond

	smallSize = 16
	largeSize = 10_000 // fills a jumbo frame
)

// Connect reports whether the port accepts a connection. It sends no data.
func Connect(ctx context.Context, addr string) State {
	conn, state := dial(ctx, addr)
	if state == Open {
		_ = conn.Close()
	}
	return state
}

// Probe is like [Connect] for the port of a TLS server, and also tries full packets. It does not test the way back.
func Probe(ctx context.Context, addr string) State {
	large, state := dial(ctx, addr)
	if state != Open {
		return state
	}
	defer func() { _ = large.Close() }()
	if deliver(ctx, large, largeSize) {
		return Open
	}
	// The host may have failed meanwhile, or the link may only be slow.
	small, state := dial(ctx, addr)
	if state != Open {
		return state
	}
	defer func() { _ = small.Close() }()
	switch {
	case !deliver(ctx, small, smallSize):
		return Silent
	case isUnanswered(large):
		return DropsLarge
	}
	return Open
}

func dial(ctx context.Context, addr string) (*net.TCPConn, State) {
	conn, err := (&net.Dialer{Timeout: patience}).DialContext(ctx, "tcp", addr)
	switch tcp, ok := conn.(*net.TCPConn); {
	case ok:
		return tcp, Open
	case errors.Is(err, unix.ECONNREFUSED):
		return nil, Refused
	}
	return nil, Silent
}

// deliver sends size bytes, and reports whether the other kernel has answered. They are the start of a longer TLS record, so the
// server just waits for the rest.
func deliver(ctx context.Context, conn *net.TCPConn, size int) bool {
	const handshakeRecord = "\x16\x03\x01"
	data := make([]byte, size)
	copy(data, handshakeRecord)
	binary.BigEndian.PutUint16(data[len(handshakeRecord):], uint16(size))
	_ = conn.SetLinger(0) // no retransmissions after Close
	_ = conn.SetWriteDeadline(time.Now().Add(patience))
	_, _ = conn.Write(data) // the state of the socket shows a failure
	return poll.Holds(ctx, ackInterval, patience, func() bool { return !isUnanswered(conn) })
}

// isUnanswered reports whether the connection's first segment is on its way, and has caused neither an acknowledgement nor a reset.
func isUnanswered(conn *net.TCPConn) (unanswered bool) {
	const synLength = 1
	raw, err := conn.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			return
		}
		isPending := info.Unacked > 0 || info.Notsent_bytes > 0 // a segment that a virtual link has dropped does not count as sent
		unanswered = info.State == unix.BPF_TCP_ESTABLISHED && isPending && info.Bytes_acked <= synLength
	})
	return unanswered
}
