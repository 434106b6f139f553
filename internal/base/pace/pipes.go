package pace

import (
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"pgha/internal/base/procstat"
)

// pipeBytes is pgBackRest's buffer-size, and so its largest write. It also exceeds the message about a bundle of files.
const pipeBytes = 1 << 20

// prepareStop reports whether SIGSTOP is safe for a process. The signal cuts short a write that finds its pipe full. pgBackRest does not
// write the rest, and its processes then wait for each other forever. So each pipe must be empty, and is enlarged for a whole write.
func prepareStop(pid int) bool {
	pipes, err := findOutputPipes(pid)
	isSafe := err == nil
	for _, pipe := range pipes {
		isSafe = makeRoom(pipe) && isSafe
		_ = unix.Close(pipe)
	}
	return isSafe
}

// findOutputPipes returns descriptors with O_PATH, because the owner of a process may not open a pipe that root has created.
func findOutputPipes(pid int) (pipes []int, err error) {
	open, err := procstat.Descriptors(pid)
	if err != nil {
		return nil, err
	}
	for _, descriptor := range open {
		if !strings.HasPrefix(descriptor.Target, "pipe:") || !descriptor.IsWritable {
			continue
		}
		pipe, err := descriptor.Open(unix.O_PATH)
		if err != nil {
			return pipes, err
		}
		pipes = append(pipes, pipe)
	}
	return pipes, nil
}

// makeRoom reports whether a pipe can now take pipeBytes without a wait.
func makeRoom(pipe int) bool {
	fd, err := unix.Open(fmt.Sprintf("/proc/self/fd/%d", pipe), unix.O_RDONLY|unix.O_NONBLOCK|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer func() { _ = unix.Close(fd) }()
	if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETPIPE_SZ, pipeBytes); err != nil {
		return false
	}
	unread, err := unix.IoctlGetUint32(fd, unix.TIOCINQ)
	return err == nil && unread == 0
}
