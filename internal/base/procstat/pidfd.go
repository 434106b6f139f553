package procstat

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// OpenPidfd opens a non-blocking pidfd that Go can poll. It fails with unix.ESRCH if the process has exited.
func OpenPidfd(pid int) (int, error) {
	fd, err := unix.PidfdOpen(pid, 0) // PIDFD_NONBLOCK is an error before Linux 5.10
	if err != nil {
		return -1, fmt.Errorf("open pidfd of process %d: %w", pid, err)
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		return -1, errors.Join(fmt.Errorf("open pidfd of process %d: %w", pid, err), unix.Close(fd))
	}
	return fd, nil
}
