package warm

import (
	"context"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/poll"
)

const (
	workSlice = 2 * time.Millisecond
	minPause  = 8 * time.Millisecond // at most 125 reads, or 32 MB, per second
	// pauseFactor leaves a slow or throttled disk to the WAL and etcd for three quarters of the time. Many cloud disks have no
	// I/O scheduler, and so ignore priorities.
	pauseFactor = 3

	ioprioThread, ioprioIdle = 1, 3 << 13 // see ioprio_set(2)
)

// throttle divides a goroutine's work into short slices. It does not lower the CPU priority: a thread that waits for a saturated
// CPU would block Go's scheduler and garbage collector, and so the renewal of the write lease.
type throttle struct {
	urgent   bool // no pauses
	startCPU time.Duration
	resumed  time.Time
}

// newThrottle locks the goroutine to its thread and gives the thread idle I/O priority, until release is called.
func newThrottle(urgent bool) (t *throttle, release func()) {
	runtime.LockOSThread()
	previous, _, _ := unix.Syscall(unix.SYS_IOPRIO_GET, ioprioThread, 0, 0)
	_, _, _ = unix.Syscall(unix.SYS_IOPRIO_SET, ioprioThread, 0, ioprioIdle) // the pauses work without it
	t = &throttle{urgent: urgent, resumed: time.Now()}
	t.startCPU = t.cpu()
	return t, func() {
		// Some kernels report a default that they do not accept. The thread may write etcd's log next.
		if _, _, errno := unix.Syscall(unix.SYS_IOPRIO_SET, ioprioThread, 0, previous); errno != 0 {
			_, _, _ = unix.Syscall(unix.SYS_IOPRIO_SET, ioprioThread, 0, 0)
		}
		runtime.UnlockOSThread()
	}
}

// cpu returns the CPU time used since newThrottle.
func (t *throttle) cpu() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &now) // cannot fail for this clock
	return time.Duration(now.Nano()) - t.startCPU
}

// yield pauses if the current slice is used up.
func (t *throttle) yield(ctx context.Context) error {
	if time.Since(t.resumed) < workSlice {
		return ctx.Err()
	}
	return t.pause(ctx)
}

func (t *throttle) pause(ctx context.Context) error {
	if t.urgent {
		runtime.Gosched()
	} else {
		poll.Sleep(ctx, max(minPause, pauseFactor*time.Since(t.resumed)))
	}
	t.resumed = time.Now()
	return ctx.Err()
}
