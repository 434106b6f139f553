package supervisor

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"pgha/supervisor/confine"
)

// confineTimeout bounds the time from the fork of a confined child until its
// program is executed.
const confineTimeout = 30 * time.Second

// confineReport is the socket pair on which the shim reports its outcome.
type confineReport struct {
	parentEnd, childEnd *os.File
}

// confinedCommand returns the shim command that runs s confined.
func confinedCommand(s Spec) (path string, argv []string, err error) {
	p := *s.Confine
	p.Report = true
	if u := s.User; u != nil {
		p.User = &confine.User{UID: u.UID, GID: u.GID, Groups: u.Groups}
	}
	return p.Start(s.Path, s.Args)
}

// newConfineReport adds the shim's report descriptor to attr.
func newConfineReport(attr *syscall.ProcAttr) (*confineReport, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("create socket pair: %w", err)
	}
	// The shim writes without a poller, so its end must block.
	err = unix.SetNonblock(fds[1], false)
	c := &confineReport{parentEnd: os.NewFile(uintptr(fds[0]), "confine:ours"), childEnd: os.NewFile(uintptr(fds[1]), "confine:theirs")}
	if err != nil {
		c.close()
		return nil, fmt.Errorf("create socket pair: %w", err)
	}
	attr.Files = append(attr.Files, c.childEnd.Fd()) // confine.ReportFD
	return c, nil
}

// wait blocks until the shim has executed the program, and returns the sandbox state or the shim's error.
func (c *confineReport) wait() (*confine.State, error) {
	if err := errors.Join(c.childEnd.Close(), c.parentEnd.SetReadDeadline(time.Now().Add(confineTimeout))); err != nil {
		return nil, fmt.Errorf("wait for sandbox setup: %w", err)
	}
	state, err := confine.ReadReport(c.parentEnd)
	return &state, err
}

func (c *confineReport) close() { _, _ = c.parentEnd.Close(), c.childEnd.Close() }

// observeConfinement returns the child's sandbox state.
func observeConfinement(c *child) *confine.State {
	s, err := confine.Observe(c.pid, c.confined)
	if err != nil {
		return nil // the child has exited
	}
	return &s
}
