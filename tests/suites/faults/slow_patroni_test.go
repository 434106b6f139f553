//go:build full && extended

package faults

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/procstat"
	"pgha/tests/kit/lab"
)

// TestSlowPatroni checks that pgha kills a hung Patroni and spares a starved one.
func TestSlowPatroni(t *testing.T) {
	newSeries(t, 1).runRound(t, 0, []fault{
		{name: "starved-promotion", expect: expectFailover, maxGap: waitTimeout, script: promoteStarvedPatroni},
		{name: "hung-promotion", expect: expectFailover, maxGap: waitTimeout, script: promoteHungPatroni},
		{name: "starved-then-hung", expect: expectNoFailover, maxGap: waitTimeout, script: starveThenHangPatroni},
	})
}

func promoteStarvedPatroni(r *trial) {
	pid := r.findPatroni(r.replica)
	feed := r.starvePatroni(r.replica)
	r.powerOff(r.primary)
	r.holdFault(12 * time.Second) // beyond the takeover and the time that a hung Patroni gets
	feed()
	r.waitForWriteOn(r.replica)
	if !isProcessAlive(pid) {
		r.Error("the starved Patroni was killed during its promotion")
	}
	r.powerOn(r.primary)
}

func promoteHungPatroni(r *trial) {
	r.hangMainThread(r.findPatroni(r.replica))
	r.powerOff(r.primary)
	r.waitForWriteOn(r.replica)
	r.powerOn(r.primary)
}

func starveThenHangPatroni(r *trial) {
	pid := r.findPatroni(r.primary)
	feed := r.starvePatroni(r.primary)
	r.holdFault(20 * time.Second) // beyond three health checks and three of Patroni's loops
	feed()
	if !isProcessAlive(pid) {
		r.Fatal("the starved Patroni was killed")
	}
	r.hangMainThread(pid)
	r.waitFor("the hung Patroni to be killed", func() error {
		if isProcessAlive(pid) {
			return errors.New("it is still running")
		}
		return nil
	})
	r.waitForWriteOn(r.primary)
}

// isProcessAlive excludes a zombie, which a traced process may leave.
func isProcessAlive(pid int) bool {
	stat, err := procstat.Read(pid)
	return err == nil && stat.State != 'Z'
}

func (r *trial) findPatroni(host string) (pid int) {
	procs, err := r.Host(host).Processes()
	r.must(err)
	i := slices.IndexFunc(procs, isPatroni)
	if i < 0 {
		r.Fatalf("Patroni is not running on %s", host)
	}
	return procs[i].PID
}

// starvePatroni makes Patroni share a hundredth of a core with busy processes, until feed is called.
func (r *trial) starvePatroni(host string) (feed func()) {
	const busyProcesses, busyLoop = 8, "while :; do :; done"
	isBusy := func(p lab.Proc) bool { return slices.Contains(p.Cmdline, busyLoop) }
	h := r.Host(host)
	for range busyProcesses {
		cmd := h.Command(context.Background(), "/bin/sh", "-c", busyLoop)
		r.must(cmd.Start())
		go func() { _ = cmd.Wait() }() // it is killed
	}
	r.waitFor("the busy processes to start", func() error {
		started, err := h.SignalAll(isBusy, syscall.SIGCONT)
		if err == nil && started < busyProcesses {
			return errors.New("some are missing")
		}
		return err
	})
	r.injectedAt = r.history.Now()
	undo, err := h.LimitCPUOf(func(p lab.Proc) bool { return isPatroni(p) || isBusy(p) }, 0.01)
	r.must(err)
	return func() {
		r.signal(host, isBusy, syscall.SIGKILL)
		r.must(undo())
	}
}

// hangMainThread blocks a process's main thread until it is killed. pgha would recognize SIGSTOP at once, so it uses ptrace.
func (r *trial) hangMainThread(pid int) {
	stopped := make(chan error)
	go func() {
		runtime.LockOSThread() // the tracer is a thread
		stopped <- errors.Join(unix.PtraceSeize(pid), unix.PtraceInterrupt(pid))
		for { // the parent sees the exit only after the tracer
			var status unix.WaitStatus
			_, err := unix.Wait4(pid, &status, unix.WALL, nil)
			if !status.Stopped() && !errors.Is(err, unix.EINTR) {
				return
			}
		}
	}()
	r.must(<-stopped)
}
