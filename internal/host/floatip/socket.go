package floatip

import (
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Only the creation of a packet socket needs CAP_NET_RAW and AF_PACKET. A short-lived process creates the socket and passes it to
// the daemon, so the daemon's sandbox stays as it is, and a new floating address needs no restart.

// SendSocket creates a packet socket and passes it to the [OpenSocket] call that waits at path.
func SendSocket(path string) error {
	socket, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0) // protocol 0 receives nothing
	if err != nil {
		return fmt.Errorf("create a packet socket: %w", err)
	}
	carrier, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		err = errors.Join(unix.Sendmsg(carrier, []byte{0}, unix.UnixRights(socket), &unix.SockaddrUnix{Name: path}, 0), unix.Close(carrier))
	}
	return errors.Join(err, unix.Close(socket))
}

// OpenSocket returns the file descriptor of a packet socket. send must run [SendSocket] with the same path, in any process.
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
