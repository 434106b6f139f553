package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/procstat"
)

// maxStartTimeSkew is the allowed difference between the start times in the PID file and in the kernel. Patroni allows the same.
const maxStartTimeSkew = 3 * time.Second

// postmaster is a server's main process, tracked by a pidfd.
type postmaster struct {
	pid     int
	started uint64 // clock ticks since boot
	pidfd   *os.File
	// ctx is cancelled when the process exits or is released.
	ctx       context.Context
	cancel    context.CancelFunc
	watchDone chan struct{} // closed when the watch goroutine exits

	// Time without a response on the persistent connection and on new connections.
	queryStall, connectStall stallTimer
	// Time without WAL flush progress, and the flush LSN at the last probe.
	diskStall stallTimer
	flushed   uint64

	saturated   bool // see updateSaturation
	loadChecked time.Duration
}

// watchPostmaster opens a pidfd for the process in file and watches for its exit. It returns nil, nil if the process does not
// exist or its PID has been reused.
func watchPostmaster(file pgdata.PIDFile, dataDir string) (*postmaster, error) {
	fd, err := procstat.OpenPidfd(file.PID)
	if errors.Is(err, unix.ESRCH) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	pm := &postmaster{pid: file.PID, pidfd: os.NewFile(uintptr(fd), "pidfd:"+strconv.Itoa(file.PID)), watchDone: make(chan struct{})}
	matches, err := isPostmaster(file, dataDir)
	if err == nil && matches {
		var st procstat.Stat
		st, err = procstat.Read(pm.pid)
		pm.started = st.Started
	}
	// The data read from /proc describes the pidfd's process only if that is still alive.
	if err != nil || !matches || !pm.alive() {
		return nil, errors.Join(err, pm.pidfd.Close())
	}
	rc, err := pm.pidfd.SyscallConn()
	if err == nil {
		err = pm.pidfd.SetReadDeadline(time.Time{}) // fails if it cannot be polled
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("watch process %d: %w", pm.pid, err), pm.pidfd.Close())
	}
	pm.ctx, pm.cancel = context.WithCancel(context.Background())
	go func() {
		defer close(pm.watchDone)
		defer pm.cancel()
		// The runtime's poller wakes us; closing the pidfd ends the wait too.
		_ = rc.Read(func(fd uintptr) bool { return hasExited(int(fd)) })
	}()
	return pm, nil
}

// diskStallTimeout is how long the WAL disk may make no progress. A storage path failover takes half a minute, and the replica's
// disk may use the same path.
const diskStallTimeout = 45 * time.Second

// recordDiskProgress updates diskStall from a primary's probe. A merely slow disk still advances the flush LSN occasionally.
func (p *postmaster) recordDiskProgress(probe Probe, now, maxStep time.Duration) {
	p.diskStall.record(probe.At, now, probe.DiskWaiting == 0 || probe.FlushLSN != p.flushed, maxStep)
	p.flushed = probe.FlushLSN
}

// alive reports whether the process is running, according to the kernel.
func (p *postmaster) alive() bool {
	rc, err := p.pidfd.SyscallConn()
	if err != nil {
		return false
	}
	exited := true
	err = rc.Control(func(fd uintptr) { exited = hasExited(int(fd)) })
	return err == nil && !exited
}

// release stops watching the process without affecting it.
func (p *postmaster) release() {
	_ = p.pidfd.Close()
	<-p.watchDone
}

// hasExited reports whether the process of a pidfd has exited.
func hasExited(fd int) bool {
	fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	for {
		n, err := unix.Poll(fds, 0)
		if !errors.Is(err, unix.EINTR) {
			return err == nil && n > 0
		}
	}
}

// isPostmaster reports whether the process in file is the running server of dataDir. The PID may have been reused, even by a
// process in the same directory. The server is recognised by its start time or, after a clock step, by its shared memory.
func isPostmaster(file pgdata.PIDFile, dataDir string) (bool, error) {
	pid := max(file.PID, -file.PID)
	inDir, err := pgdata.HasCwd(pid, dataDir)
	if err != nil || !inDir {
		return false, err
	}
	st, err := procstat.Read(pid)
	if pgdata.IsProcessGone(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if file.Start == 0 || st.StartedAt().Sub(time.Unix(file.Start, 0)).Abs() <= maxStartTimeSkew {
		return true, nil
	}
	return holdsSharedMemory(pid)
}

// holdsSharedMemory reports whether a process has a System V segment attached. Every server process that can access the database does.
func holdsSharedMemory(pid int) (bool, error) {
	var maps []byte
	err := procstat.Inspect(pid, func() (err error) { maps, err = os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid)); return err })
	if pgdata.IsProcessGone(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read memory map of process %d: %w", pid, err)
	}
	return bytes.Contains(maps, []byte(" /SYSV")), nil
}

// IsRunning reports whether the postmaster identified by a Probe's PID and Started still exists.
func IsRunning(pid int, started uint64) (bool, error) {
	st, err := procstat.Read(pid)
	if pgdata.IsProcessGone(err) {
		return false, nil
	}
	return st.Started == started, err
}
