package kernel

import (
	"errors"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// LacksSocketDestroy reports whether the kernel is known to lack CONFIG_INET_DIAG_DESTROY, which KillSessions needs.
func LacksSocketDestroy() bool {
	conn, err := netlink.Dial(unix.NETLINK_SOCK_DIAG, nil)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	// No socket has port 0, and the kernel checks for support before it searches.
	return errors.Is(destroySocket(conn, unix.AF_INET, sessionStates, make([]byte, diagIDLen), new(int)), unix.EOPNOTSUPP)
}
