package lab

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Breakpoint stops one process of a test host when it opens a file. The kernel delays each open until the breakpoint has seen it
// (fanotify), so it cannot miss a short step as polling would.
type Breakpoint struct {
	events *os.File
	done   chan struct{}

	// These are final once done is closed.
	stopped *os.Process
	err     error
}

// NewBreakpoint watches the mount at a path from Host.Path, and sends SIGSTOP to the first process that match accepts. That mount
// belongs to the host's namespace, so no other host is affected. match must open no file on it.
func NewBreakpoint(mount string, match func(p Proc, file string) bool) (*Breakpoint, error) {
	fd, err := unix.FanotifyInit(unix.FAN_CLASS_CONTENT|unix.FAN_CLOEXEC|unix.FAN_NONBLOCK, unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("create a fanotify group: %w", err)
	}
	b := &Breakpoint{events: os.NewFile(uintptr(fd), "fanotify"), done: make(chan struct{})}
	if err := unix.FanotifyMark(fd, unix.FAN_MARK_ADD|unix.FAN_MARK_MOUNT, unix.FAN_OPEN_PERM, unix.AT_FDCWD, mount); err != nil {
		return nil, errors.Join(fmt.Errorf("watch %s: %w", mount, err), b.events.Close())
	}
	go func() {
		defer close(b.done)
		defer b.events.Close() // allows all delayed opens
		for b.stopped == nil && b.err == nil {
			b.stopped, b.err = b.examineOpen(match)
		}
	}()
	return b, nil
}

// examineOpen waits for the next open, and either allows it or returns the stopped process.
func (b *Breakpoint) examineOpen(match func(Proc, string) bool) (*os.Process, error) {
	var event unix.FanotifyEventMetadata
	if err := binary.Read(b.events, binary.NativeEndian, &event); err != nil {
		return nil, err
	}
	defer unix.Close(int(event.Fd))
	file, err := os.Readlink(fmt.Sprint("/proc/self/fd/", event.Fd))
	if err != nil {
		return nil, err
	}
	if p, err := readProc(int(event.Pid)); err == nil && match(p, file) {
		process, err := os.FindProcess(p.PID) // a handle, so that Release cannot signal a later process with this PID
		if err != nil {
			return nil, err
		}
		return process, process.Signal(unix.SIGSTOP)
	}
	err = binary.Write(b.events, binary.NativeEndian, unix.FanotifyResponse{Fd: event.Fd, Response: unix.FAN_ALLOW})
	if errors.Is(err, unix.ENOENT) { // the process was killed meanwhile
		return nil, nil
	}
	return nil, err
}

// Reached reports whether a process was stopped.
func (b *Breakpoint) Reached() bool {
	select {
	case <-b.done:
		return b.stopped != nil
	default:
		return false
	}
}

// Release removes the breakpoint, and continues the process if it still exists. It is idempotent.
func (b *Breakpoint) Release() error {
	_ = b.events.Close() // a breakpoint that was reached has closed it
	<-b.done
	err := b.err
	if err == nil {
		err = b.stopped.Signal(unix.SIGCONT)
	}
	if errors.Is(err, os.ErrClosed) || errors.Is(err, os.ErrProcessDone) {
		return nil
	}
	return err
}
