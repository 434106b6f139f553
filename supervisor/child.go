package supervisor

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"pgha/internal/base/procstat"
	"pgha/supervisor/confine"
)

// child is a process referenced by a pidfd, which makes it safe against PID reuse.
type child struct {
	pid       int
	start     uint64 // ticks since boot
	startedAt time.Time
	adopted   bool
	pidfd     *os.File
	exited    chan ExitStatus // receives once, on exit
	// confined is the sandbox state at startup; nil if not recorded.
	confined *confine.State
}

// openPID opens a pidfd for any process. The error wraps unix.ESRCH if the process no longer exists.
func openPID(pid int) (*child, error) {
	fd, err := procstat.OpenPidfd(pid)
	if err != nil {
		return nil, err
	}
	return newChild(pid, fd), nil
}

func newChild(pid, pidfd int) *child {
	return &child{pid: pid, pidfd: os.NewFile(uintptr(pidfd), "pidfd:"+strconv.Itoa(pid)), exited: make(chan ExitStatus, 1)}
}

// identify fills in the start time.
func (c *child) identify() (procstat.Stat, error) {
	st, err := procstat.Read(c.pid)
	if err != nil {
		return st, err
	}
	c.start, c.startedAt = st.Started, st.StartedAt()
	return st, nil
}

// isAlive reports whether the process is still running. If so, data read earlier by PID belongs to this process.
func (c *child) isAlive() bool {
	alive := false
	_ = c.control(func(fd int) error { alive = !hasExited(fd); return nil })
	return alive
}

func (c *child) control(f func(fd int) error) error {
	rc, err := c.pidfd.SyscallConn()
	if err != nil {
		return err
	}
	var ferr error
	return errors.Join(rc.Control(func(fd uintptr) { ferr = f(int(fd)) }), ferr)
}

// signal sends sig. It returns unix.ESRCH if the process has exited.
func (c *child) signal(sig syscall.Signal) error {
	if err := c.control(func(fd int) error { return unix.PidfdSendSignal(fd, sig, nil, 0) }); err != nil {
		return fmt.Errorf("send %s to process %d: %w", unix.SignalName(sig), c.pid, err)
	}
	return nil
}

// watch waits in a goroutine for the process to exit. It must be called once.
func (c *child) watch() error {
	rc, err := c.pidfd.SyscallConn()
	if err != nil {
		return fmt.Errorf("watch process %d: %w", c.pid, err)
	}
	if err := c.pidfd.SetReadDeadline(time.Time{}); err != nil {
		return fmt.Errorf("watch process %d: its pidfd cannot be polled: %w", c.pid, err)
	}
	go func() {
		st := ExitStatus{Code: -1, PID: c.pid}
		// The runtime's poller wakes us, so that no thread is held; closing the
		// pidfd ends the wait.
		err := rc.Read(func(fd uintptr) bool {
			if !hasExited(int(fd)) {
				return false
			}
			reap(int(fd), &st)
			return true
		})
		if err != nil {
			return // released
		}
		st.At = time.Now()
		st.Ran = st.At.Sub(c.startedAt)
		c.exited <- st
	}()
	return nil
}

// release closes the pidfd without affecting the process.
func (c *child) release() { _ = c.pidfd.Close() }

// hasExited reports whether the process behind a pidfd has exited.
func hasExited(fd int) bool {
	fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	for {
		n, err := unix.Poll(fds, 0)
		if !errors.Is(err, unix.EINTR) {
			return err == nil && n > 0
		}
	}
}

// siginfoChild is siginfo_t as waitid fills it, on 64-bit Linux.
type siginfoChild struct {
	signo, errno, code, _ int32
	pid                   int32
	uid                   uint32
	status                int32
	_                     [128 - 28]byte
}

// Values of si_code for a terminated child.
const (
	cldExited = 1
	cldKilled = 2
	cldDumped = 3
)

// reap collects the exit status if the process is our child, which an adopted process can be after the supervisor re-executes
// itself. It waits only for this process, because other packages have children too.
func reap(pidfd int, st *ExitStatus) {
	var si siginfoChild
	for {
		err := unix.Waitid(unix.P_PIDFD, pidfd, (*unix.Siginfo)(unsafe.Pointer(&si)), unix.WEXITED|unix.WNOHANG, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil || si.pid == 0 {
			return // not ours (ECHILD): the status goes to its parent
		}
		break
	}
	st.Known = true
	switch si.code {
	case cldExited:
		st.Code = int(si.status)
	case cldKilled, cldDumped:
		st.Signal, st.Core = syscall.Signal(si.status), si.code == cldDumped
	}
}

// rlimitMu serializes temporary changes to this process's limit.
var rlimitMu sync.Mutex

// withNoFile runs start with this process's RLIMIT_NOFILE set to n. A child inherits limits at the fork, and may read them before
// they could be changed from outside.
func withNoFile(n uint64, start func() error) error {
	if n == 0 {
		return start()
	}
	rlimitMu.Lock()
	defer rlimitMu.Unlock()
	var old unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &old); err != nil {
		return fmt.Errorf("get open file limit: %w", err)
	}
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: n, Max: max(n, old.Max)}); err != nil {
		return fmt.Errorf("set open file limit to %d: %w", n, err)
	}
	err := start()
	if rerr := unix.Setrlimit(unix.RLIMIT_NOFILE, &old); rerr != nil {
		return errors.Join(err, fmt.Errorf("restore open file limit: %w", rerr))
	}
	return err
}

// spawn starts the child of s with its output on out. On return the program has
// been executed, not only forked.
func spawn(s Spec, out *os.File) (*child, error) {
	if st, err := os.Stat(s.Dir); err != nil || !st.IsDir() {
		return nil, fmt.Errorf("start %s: working directory %s is missing", s.Path, s.Dir)
	}
	null, err := os.Open(os.DevNull)
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", s.Path, err)
	}
	defer func() { _ = null.Close() }()
	pidfd := -1
	// A new session detaches the child from our terminal and signals.
	sys := &syscall.SysProcAttr{Setsid: true, PidFD: &pidfd}
	attr := &syscall.ProcAttr{Dir: s.Dir, Env: s.Env, Files: []uintptr{null.Fd(), out.Fd(), out.Fd()}, Sys: sys}
	path, argv := cmp.Or(s.Image, s.Path), append([]string{s.Path}, s.Args...)
	var report *confineReport
	if s.Confine != nil {
		path, argv, err = confinedCommand(s)
		if err == nil {
			report, err = newConfineReport(attr)
		}
		if err != nil {
			return nil, fmt.Errorf("start %s: %w", s.Path, err)
		}
		defer report.close()
	} else if u := s.User; u != nil {
		sys.Credential = &syscall.Credential{Uid: u.UID, Gid: u.GID, Groups: u.Groups}
	}
	var pid int
	err = withNoFile(s.Limits.NoFile, func() (err error) {
		pid, _, err = syscall.StartProcess(path, argv, attr)
		return err
	})
	if pid == 0 {
		return nil, fmt.Errorf("start %s: %w", s.Path, err)
	}
	// The child exists from here on, and its PID is not reused until we reap it.
	if pidfd < 0 {
		return nil, errors.Join(fmt.Errorf("start %s: no pidfd (Linux 5.4 or later is needed)", s.Path), syscall.Kill(pid, syscall.SIGKILL))
	}
	nerr := unix.SetNonblock(pidfd, true)
	c := newChild(pid, pidfd)
	_, ierr := c.identify()
	if err == nil && report != nil {
		c.confined, err = report.wait()
	}
	if err := errors.Join(err, nerr, ierr); err != nil {
		return nil, errors.Join(fmt.Errorf("start %s: %w", s.Path, err), c.discard())
	}
	return c, nil
}

// discard kills a child that cannot be used and reaps it in the background.
func (c *child) discard() error {
	err := errors.Join(c.signal(syscall.SIGKILL), c.watch())
	go func() { <-c.exited; c.release() }()
	return err
}

// setOOMScore writes the child's OOM score adjustment.
func setOOMScore(pid, adj int) error {
	path := fmt.Sprintf("/proc/%d/oom_score_adj", pid)
	// Not O_CREATE: the process may have ended.
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("set OOM score adjustment to %d: %w", adj, err)
	}
	_, err = f.WriteString(strconv.Itoa(adj))
	if err := errors.Join(err, f.Close()); err != nil && !errors.Is(err, fs.ErrClosed) {
		return fmt.Errorf("set OOM score adjustment to %d: %w", adj, err)
	}
	return nil
}

// killGroup kills the remaining members of leader's process group and briefly waits for them to exit. It signals each through a
// pidfd, because the group ID may have been reused.
func killGroup(leader *child, marker string) error {
	var errs []error
	for range 200 {
		members, err := groupMembers(leader, marker)
		if err != nil {
			return err
		}
		if len(members) == 0 {
			return nil
		}
		errs = nil
		for _, m := range members {
			if err := m.signal(syscall.SIGKILL); err != nil && !errors.Is(err, unix.ESRCH) {
				errs = append(errs, err)
			}
			m.release()
		}
		time.Sleep(5 * time.Millisecond)
	}
	return errors.Join(append(errs, fmt.Errorf("kill process group %d: some processes are still running", leader.pid))...)
}

func groupMembers(leader *child, marker string) ([]*child, error) {
	if st, err := procstat.Read(leader.pid); err == nil && st.Started != leader.start {
		return nil, nil // the PID was reused, so the group was empty
	}
	pids, err := allPIDs()
	if err != nil {
		return nil, err
	}
	var members []*child
	for _, pid := range pids {
		// Cheap filter; the check is repeated with a pidfd open.
		if st, err := procstat.Read(pid); err != nil || st.Group != leader.pid || pid == leader.pid {
			continue
		}
		c, err := openPID(pid)
		if err != nil {
			continue
		}
		st, err := procstat.Read(pid)
		mark, _ := readMarker(pid, marker)
		isMember := err == nil && st.Group == leader.pid && st.Session == leader.pid && st.Started >= leader.start &&
			st.State != 'Z' && slices.Contains([]markerState{markerSame, markerUnreadable}, mark)
		if !isMember || !c.isAlive() {
			c.release()
			continue
		}
		members = append(members, c)
	}
	return members, nil
}
