package embedded

import (
	"fmt"
	"net/url"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/tick"
)

const (
	// socketScanInterval is how often peer connections are scanned, subject to Config.Due.
	socketScanInterval = time.Second
	// peerUserTimeout is how long sent data may stay unacknowledged. It exceeds the election timeout, so that connections survive
	// a brief partition.
	peerUserTimeout = 5 * time.Second
	// TCP keepalive in seconds: an idle connection is probed twice within peerUserTimeout.
	keepaliveIdle, keepaliveInterval = 3, 1
)

// tunePeerSocketsLoop sets TCP timeouts so that the kernel closes dead peer connections. etcd intends a 5 s read timeout, but its
// transport (3.7.3, client/pkg/transport/timeout_transport.go) sets net/http's Dial, which the DialContext set earlier overrides.
// After a silent partition the kernel's exponential backoff would keep members apart for up to two minutes.
func (s *Server) tunePeerSocketsLoop() {
	for last := (time.Time{}); ; {
		select {
		case <-s.stopc:
			return
		case <-s.done:
			return
		case <-time.After(tick.Until(socketScanInterval)):
		}
		if s.cfg.Due != nil && !s.cfg.Due(last) {
			continue
		}
		last = time.Now()
		ports := map[uint16]bool{}
		for _, m := range s.members() {
			if port, ok := urlPort(m.PeerURL); ok {
				ports[port] = true
			}
		}
		if err := tuneSockets(ports); err != nil {
			s.log.Debug("cannot tune connections to peers", "err", err)
		}
	}
}

func urlPort(peerURL string) (uint16, bool) {
	u, err := url.Parse(peerURL)
	if err != nil {
		return 0, false
	}
	port, err := strconv.ParseUint(u.Port(), 10, 16)
	return uint16(port), err == nil
}

// tuneSockets sets timeouts on this process's TCP connections whose local or remote port is in ports. A descriptor may be reused
// meanwhile, but tuning another connection is harmless.
func tuneSockets(ports map[uint16]bool) error {
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return fmt.Errorf("list descriptors: %w", err)
	}
	for _, e := range entries {
		fd, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		remote, err := unix.Getpeername(fd)
		if err != nil {
			continue // no connection
		}
		local, err := unix.Getsockname(fd)
		if err != nil || !ports[sockaddrPort(remote)] && !ports[sockaddrPort(local)] {
			continue
		}
		for _, o := range []struct{ level, name, value int }{
			{unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(peerUserTimeout.Milliseconds())},
			{unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1},
			{unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, keepaliveIdle},
			{unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, keepaliveInterval},
		} {
			if err := unix.SetsockoptInt(fd, o.level, o.name, o.value); err != nil {
				break // it has been closed
			}
		}
	}
	return nil
}

// sockaddrPort returns the port of a, or 0 if it has none.
func sockaddrPort(a unix.Sockaddr) uint16 {
	switch a := a.(type) {
	case *unix.SockaddrInet4:
		return uint16(a.Port)
	case *unix.SockaddrInet6:
		return uint16(a.Port)
	}
	return 0
}
