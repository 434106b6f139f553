// Package priority gives a process precedence on a saturated CPU without passing it to child processes.
// A daemon that cannot renew its lease in time is fenced, although its PostgreSQL is only busy.
package priority

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Nice gives a thread the weight of 28 normal processes. The unit's LimitNICE permits this value.
const Nice = -15

// spareThreads is a reserve. Go reuses idle threads, so few have to start later, at normal priority.
const spareThreads = 16

var sessionRaised atomic.Bool

// Raiser raises the priority of this process. The kernel resets that of a new thread, as it does for children, so call Raise
// whenever IsDue. The zero value is ready for use.
type Raiser struct {
	raised  int // threads
	refused bool
}

// IsDue reports whether Raise has a thread to raise. Go counts a thread before the kernel lists it, so one call can miss it.
func (r *Raiser) IsDue() bool { return !r.refused && threadCount() != r.raised }

// Raise raises the priority of all threads and, in its first call, that of the session.
func (r *Raiser) Raise() (err error) {
	isFirst := r.raised == 0
	if isFirst {
		startThreads(spareThreads)
	}
	r.raised, err = raiseThreads()
	r.refused = err != nil
	if err != nil || !isFirst {
		return err
	}
	return RaiseSession()
}

func threadCount() int {
	n, _ := runtime.ThreadCreateProfile(nil)
	return n
}

// startThreads leaves the runtime with at least n threads.
func startThreads(n int) {
	var locked, done sync.WaitGroup
	locked.Add(n)
	for range n {
		done.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			locked.Done()
			locked.Wait()
		})
	}
	done.Wait()
}

// raiseThreads returns the number of threads that it found.
func raiseThreads() (int, error) {
	tasks, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return 0, fmt.Errorf("list threads: %w", err)
	}
	for _, task := range tasks {
		tid, _ := strconv.Atoi(task.Name()) // 0 would be the calling thread
		attr := unix.SchedAttr{Policy: unix.SCHED_NORMAL, Flags: unix.SCHED_FLAG_RESET_ON_FORK, Nice: Nice}
		if err := unix.SchedSetAttr(tid, &attr, 0); err != nil && !errors.Is(err, unix.ESRCH) {
			return 0, fmt.Errorf("set nice %d: %w", Nice, err)
		}
	}
	return len(tasks), nil
}

// RaiseSession raises the priority of this process's autogroup. With kernel.sched_autogroup_enabled the CPU is divided
// among sessions first, and each PostgreSQL backend has its own. A session that another process leads, such as a shell, is not changed.
func RaiseSession() error {
	if sid, _ := unix.Getsid(0); sid != os.Getpid() {
		return nil
	}
	var err error
	for range 20 {
		// Without CAP_SYS_ADMIN the kernel accepts one such change per 100 ms on the whole host.
		if err = os.WriteFile("/proc/self/autogroup", []byte(strconv.Itoa(Nice)), 0); !errors.Is(err, unix.EAGAIN) {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	sessionRaised.Store(err == nil)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("set nice %d for the autogroup: %w", Nice, err)
	}
	return nil
}

// LeaveSession starts cmd outside a raised autogroup. Use it for every program that may use much CPU time.
func LeaveSession(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setsid = cmd.SysProcAttr.Setsid || sessionRaised.Load()
}
