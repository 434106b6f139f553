package kernel

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// MakeTransparent sets IP_TRANSPARENT on a process's IPv4 listener, which can then be given connections to other addresses.
// PgBouncer has neither a setting nor the privilege for that. The caller needs CAP_SYS_PTRACE, CAP_NET_ADMIN and Linux 5.6.
func MakeTransparent(pid int, listener netip.AddrPort) error {
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return fmt.Errorf("open process %d: %w", pid, err)
	}
	defer func() { _ = unix.Close(process) }()
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		return err
	}
	for _, file := range files {
		number, _ := strconv.Atoi(file.Name()) // all names are numbers
		fd, err := unix.PidfdGetfd(process, number, 0)
		if errors.Is(err, unix.EBADF) { // closed meanwhile
			continue
		}
		if err != nil {
			return fmt.Errorf("get the sockets of process %d: %w", pid, err)
		}
		if listensOn(fd, listener) {
			err = unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_TRANSPARENT, 1)
			return errors.Join(os.NewSyscallError("setsockopt", err), unix.Close(fd))
		}
		_ = unix.Close(fd)
	}
	return fmt.Errorf("process %d does not listen on %s", pid, listener)
}

func listensOn(fd int, want netip.AddrPort) bool {
	// Both calls fail for a file that is no socket.
	listens, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ACCEPTCONN)
	name, _ := unix.Getsockname(fd)
	own, ok := name.(*unix.SockaddrInet4)
	return ok && listens == 1 && netip.AddrPortFrom(netip.AddrFrom4(own.Addr), uint16(own.Port)) == want
}
