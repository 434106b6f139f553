//go:build integration || full

package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/procstat"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func checkGone(t *testing.T, dir string, want bool) {
	t.Helper()
	if gone, err := ProveGone(dir); err != nil || gone != want {
		_, left, _ := proveGone(dir)
		t.Errorf("ProveGone: %v, %v, want %v; left: %q", gone, err, want, left)
	}
}

// removeSegment removes the segment named in the PID file, if any, like ipcrm: it loses its key immediately and is freed when the
// last process detaches.
func removeSegment(t *testing.T, dir string) {
	t.Helper()
	f, err := readPIDFile(dir)
	if err != nil || !f.HasShm {
		return
	}
	var desc unix.SysvShmDesc
	if _, err := unix.SysvShmCtl(f.ShmID, unix.IPC_STAT, &desc); err != nil || desc.Perm.Key != f.ShmKey {
		return // already removed; the ID may have been reused
	}
	_, err = unix.SysvShmCtl(f.ShmID, unix.IPC_RMID, nil)
	must.Succeed(t, err)
}

// startProcessIn runs a process in dir until the test ends.
func startProcessIn(t *testing.T, dir string) int {
	t.Helper()
	cmd := exec.Command("cat")
	cmd.Dir = dir
	in, err := cmd.StdinPipe()
	must.Succeed(t, err)
	must.Succeed(t, cmd.Start())
	t.Cleanup(func() { must.Succeed(t, errors.Join(in.Close(), cmd.Wait())) })
	return cmd.Process.Pid
}

func pidFile(pid int, start time.Time) string {
	return fmt.Sprintf("%d\n/data\n%d\n5442\n\n\n", pid, start.Unix())
}

func TestProveGoneWithoutServer(t *testing.T) {
	s := emptyServer(t)
	checkGone(t, s.data, true) // absent
	w := New(s.config(t))
	if p := w.ProbeNow(t.Context()); p.Kind != Gone || p.DiskTotal != 0 {
		t.Errorf("absent data directory: %+v", p)
	}
	must.Succeed(t, os.Mkdir(s.data, 0o700))
	checkGone(t, s.data, true) // empty
	if p := w.ProbeNow(t.Context()); p.Kind != Gone || p.DiskTotal == 0 {
		t.Errorf("empty data directory: %+v", p)
	}

	s.write(t, "postmaster.pid", "")
	if gone, err := ProveGone(s.data); gone || err == nil {
		t.Errorf("an empty pid file: %v, %v, want an error", gone, err)
	}
	if p := w.ProbeNow(t.Context()); p.Kind != Unknown || !strings.Contains(p.Err, "postmaster.pid") {
		t.Errorf("an empty pid file: %+v", p)
	}

	// Reused PIDs.
	here, elsewhere := startProcessIn(t, s.data), startProcessIn(t, "/")
	for _, c := range []struct {
		name  string
		pid   int
		start time.Time
		gone  bool
	}{
		{"works elsewhere", elsewhere, time.Now(), true},
		{"works here, started later", here, time.Now().Add(-time.Hour), true},
		{"works here, started earlier", here, time.Now().Add(time.Hour), true},
		{"works here, started then", here, startTime(t, here), false},
		{"single user", -here, startTime(t, here), false},
		{"single user, recycled", -elsewhere, time.Now(), true},
		{"ended", 1 << 30, time.Now(), true},
	} {
		s.write(t, "postmaster.pid", pidFile(c.pid, c.start))
		t.Run(c.name, func(t *testing.T) {
			checkGone(t, s.data, c.gone)
			want := Unknown
			if c.gone {
				want = Gone
			}
			// There is no listener, and the lack of a response must not turn Unknown into another state.
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			defer cancel()
			if p := w.ProbeNow(ctx); p.Kind != want {
				t.Errorf("%+v, want %s", p, want)
			}
		})
	}
}

// A segment counts if the PID file names it.
func TestProveGoneSegment(t *testing.T) {
	dir := t.TempDir()
	const key = 0x70676861
	id, err := unix.SysvShmGet(key, 4096, unix.IPC_CREAT|unix.IPC_EXCL|0o600)
	must.Succeed(t, err)
	t.Cleanup(func() {
		if _, err := unix.SysvShmCtl(id, unix.IPC_RMID, nil); err != nil && !errors.Is(err, unix.EINVAL) {
			t.Error(err)
		}
	})
	write := func(key, id int) {
		t.Helper()
		text := fmt.Sprintf("%s%9d %9d\nready   \n", pidFile(1<<30, time.Now()), key, id)
		must.Succeed(t, os.WriteFile(filepath.Join(dir, "postmaster.pid"), []byte(text), 0o600))
	}
	write(key, id)
	checkGone(t, dir, true) // no process is attached
	mem, err := unix.SysvShmAttach(id, 0, 0)
	must.Succeed(t, err)
	checkGone(t, dir, false)
	write(key+1, id) // the ID was reused after a reboot
	checkGone(t, dir, true)
	write(key, id)
	checkGone(t, dir, false)

	// Like a server process, this process holds the segment and runs in the directory.
	write(key+1, id)
	t.Chdir(dir)
	checkGone(t, dir, false)
	must.Succeed(t, os.Remove(filepath.Join(dir, "postmaster.pid")))
	checkGone(t, dir, false)
	must.Succeed(t, os.RemoveAll(dir)) // the kernel still knows where this process was
	checkGone(t, dir, false)
	must.Succeed(t, os.Mkdir(dir, 0o700))
	checkGone(t, dir, false)
	t.Chdir("/")
	checkGone(t, dir, true)

	write(key, id)
	must.Succeed(t, unix.SysvShmDetach(mem))
	checkGone(t, dir, true)
	_, err = unix.SysvShmCtl(id, unix.IPC_RMID, nil)
	must.Succeed(t, err)
	checkGone(t, dir, true)
}

// After a clock step, the PID file and the kernel disagree on a running server's start time.
func TestServerDetectedAfterClockStep(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	pid := s.postmaster(t)
	path := filepath.Join(s.data, "postmaster.pid")
	text, err := os.ReadFile(path)
	must.Succeed(t, err)
	lines := strings.Split(string(text), "\n")
	lines[2] = fmt.Sprint(time.Now().Add(-time.Hour).Unix())
	s.write(t, "postmaster.pid", strings.Join(lines, "\n"))
	checkGone(t, s.data, false)
	if p := New(s.config(t)).ProbeNow(t.Context()); p.Kind != Primary || p.PID != pid {
		t.Errorf("after the clock was set: %+v", p)
	}

	// Without its PID file, a server keeps running for up to a minute.
	w := watch(t, s.config(t))
	w.waitKind(t, Primary)
	must.Succeed(t, os.Rename(path, path+".away"))
	checkGone(t, s.data, false)
	if p := New(s.config(t)).ProbeNow(t.Context()); p.Kind != Unknown || !strings.Contains(p.Err, "holds shared memory") {
		t.Errorf("without a pid file, to a newcomer: %+v", p)
	}
	w.waitKind(t, Primary, Gone)
	must.Succeed(t, os.Rename(path+".away", path))
}

// TestKill kills a suspended server.
func TestKill(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	bystander := startProcessIn(t, s.data)
	s.signal(t, unix.SIGSTOP, s.pids(t)...)
	s.signal(t, unix.SIGCONT, bystander)
	must.Succeed(t, Kill(ctx, s.data))
	checkGone(t, s.data, true)
	s.signal(t, unix.SIGCONT, s.pids(t)...) // the logger, which exits on its own
	wait.Until(t, "all but the bystander to end", func() bool { return slices.Equal(s.pids(t), []int{bystander}) })
	must.Succeed(t, Kill(ctx, s.data)) // no process is left

	removeSegment(t, s.data)
	s.write(t, "postmaster.pid", "")
	cancel()
	if err := Kill(ctx, s.data); !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "postmaster.pid") {
		t.Errorf("what cannot be proved: %v", err)
	}
}

// startTime returns the time at which a process started.
func startTime(t *testing.T, pid int) time.Time {
	t.Helper()
	stat, err := procstat.Read(pid)
	must.Succeed(t, err)
	return stat.StartedAt()
}
