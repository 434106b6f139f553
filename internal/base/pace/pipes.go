package pace

import (
	"fmt"
	"os"
	"path/filepath"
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
	err = procstat.Inspect(pid, func() error {
		dir := fmt.Sprintf("/proc/%d/fd", pid)
		descriptors, err := os.ReadDir(dir)
		for _, descriptor := range descriptors {
			link := filepath.Join(dir, descriptor.Name())
			target, err := os.Readlink(link)
			if os.IsPermission(err) {
				return err
			}
			if !strings.HasPrefix(target, "pipe:") || !isOutput(link) {
				continue
			}
			pipe, err := unix.Open(link, unix.O_PATH|unix.O_CLOEXEC, 0)
			if err != nil {
				return err
			}
			pipes = append(pipes, pipe)
		}
		return err
	})
	return pipes, err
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
