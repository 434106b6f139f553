package procstat

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// Hold opens a pidfd of a process, which Go can wait for. A process that has gone
// gives unix.ESRCH.
func Hold(pid int) (int, error) {
	fd, err := unix.PidfdOpen(pid, 0) // PIDFD_NONBLOCK is an error before Linux 5.10
	if err != nil {
		return -1, fmt.Errorf("open pidfd of process %d: %w", pid, err)
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		return -1, errors.Join(fmt.Errorf("open pidfd of process %d: %w", pid, err), unix.Close(fd))
	}
	return fd, nil
}
