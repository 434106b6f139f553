package floatip

import (
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Only the creation of a packet or raw socket needs CAP_NET_RAW. A short-lived process creates the socket and passes it to
// the daemon, so the daemon's sandbox stays as it is, and a new floating address needs no restart.

// SendSocket creates a packet socket and passes it to the [OpenSocket] call that waits at path.
func SendSocket(path string) error {
	socket, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0) // protocol 0 receives nothing
	if err != nil {
		return fmt.Errorf("create a packet socket: %w", err)
	}
	return passSocket(socket, path)
}

// rawSendBuffer is a limit, not an allocation. Packets for a client that is down count against it while the kernel tries to resolve
// the client's address, and with the default they would block the packets for all other clients.
const rawSendBuffer = 32 << 20

// SendRawSocket is like [SendSocket] for the socket of [Tickle].
func SendRawSocket(path string, ipv6 bool) error {
	family := unix.AF_INET
	if ipv6 {
		family = unix.AF_INET6
	}
	// With IPPROTO_RAW the sender writes the IP header, and the socket gets no copies of TCP traffic.
	socket, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_RAW)
	if err != nil {
		return fmt.Errorf("create a raw socket: %w", err)
	}
	if unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, rawSendBuffer) != nil { // refused in a user namespace
		_ = unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_SNDBUF, rawSendBuffer) // up to net.core.wmem_max
	}
	return passSocket(socket, path)
}

// passSocket sends the socket to path and closes it.
func passSocket(socket int, path string) error {
	carrier, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		err = errors.Join(unix.Sendmsg(carrier, []byte{0}, unix.UnixRights(socket), &unix.SockaddrUnix{Name: path}, 0), unix.Close(carrier))
	}
	return errors.Join(err, unix.Close(socket))
}

// OpenSocket returns the file descriptor of a socket. send must run [SendSocket] or [SendRawSocket] with the same path, in any process.
func OpenSocket(path string, send func() error) (int, error) {
	_ = os.Remove(path) // left by a crash
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path})
	if err != nil {
		return 0, err
	}
	defer func() { _, _ = conn.Close(), os.Remove(path) }()
	if err := errors.Join(os.Chmod(path, 0o600), send(), conn.SetReadDeadline(time.Now().Add(10*time.Second))); err != nil {
		return 0, err
	}
	control := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := conn.ReadMsgUnix(make([]byte, 1), control)
	if err != nil {
		return 0, err
	}
	if messages, _ := unix.ParseSocketControlMessage(control[:n]); len(messages) == 1 {
		if fds, _ := unix.ParseUnixRights(&messages[0]); len(fds) == 1 {
			return fds[0], nil
		}
	}
	return 0, errors.New("the message has no file descriptor")
}
