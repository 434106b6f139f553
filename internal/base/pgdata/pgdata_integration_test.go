//go:build integration || full

package pgdata

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"pgha/tests/kit/must"
)

// startIn runs a process in dir as uid until stop is called.
func startIn(t *testing.T, dir string, uid uint32) (pid int, stop func()) {
	t.Helper()
	cmd := exec.Command("cat")
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	in, err := cmd.StdinPipe()
	must.Succeed(t, err)
	must.Succeed(t, cmd.Start())
	stop = sync.OnceFunc(func() { must.Succeed(t, errors.Join(in.Close(), cmd.Wait())) })
	t.Cleanup(stop)
	return cmd.Process.Pid, stop
}

// startHidden starts a process that has changed its user without executing
// anything since: it is not dumpable.
func startHidden(t *testing.T, uid int, name string) int {
	t.Helper()
	cmd := exec.Command("python3", "-c", `
import os, sys
open("/proc/self/comm", "w").write(sys.argv[2])
os.setresuid(*[int(sys.argv[1])] * 3)
print("ready", flush=True)
sys.stdin.read()`, strconv.Itoa(uid), name)
	in, err := cmd.StdinPipe()
	must.Succeed(t, err)
	out, err := cmd.StdoutPipe()
	must.Succeed(t, err)
	must.Succeed(t, cmd.Start())
	t.Cleanup(func() { must.Succeed(t, errors.Join(in.Close(), cmd.Wait())) })
	_, err = io.ReadAtLeast(out, make([]byte, 6), 6)
	must.Succeed(t, err)
	return cmd.Process.Pid
}

func TestHasCwd(t *testing.T) {
	dir := t.TempDir()
	link := filepath.Join(t.TempDir(), "link")
	must.Succeed(t, os.Symlink(dir, link))
	pid, stop := startIn(t, dir, 0)
	check := func(when, dir string, want bool) {
		t.Helper()
		if got, err := HasCwd(pid, dir); err != nil || got != want {
			t.Errorf("%s: works in %s: %v, %v, want %v", when, dir, got, err, want)
		}
	}
	check("alive", dir, true)
	check("alive", link, true)
	check("alive", filepath.Dir(dir), false)
	check("alive", filepath.Join(dir, "absent"), false)
	must.Succeed(t, os.Remove(dir))
	check("directory removed", dir, true)
	check("directory removed", filepath.Dir(dir), false)
	must.Succeed(t, os.Mkdir(dir, 0o700))
	check("directory made again", dir, true)
	stop()
	check("ended", dir, false)
	if _, err := HasCwd(pid, dir+"/\x00"); err == nil {
		t.Error("a directory that cannot be looked at gives no error")
	}
}

// Processes may be inaccessible, for example in a container.
func TestHasCwdWithoutPermission(t *testing.T) {
	const uid = 61234
	userDir, rootDir := t.TempDir(), t.TempDir()
	must.Succeed(t, os.Chown(userDir, uid, uid))
	must.Succeed(t, os.Chmod(filepath.Dir(userDir), 0o711))
	asRoot, _ := startIn(t, "/", 0)
	asUser, _ := startIn(t, "/", uid)
	server, _ := startIn(t, userDir, uid)
	// Like a login session: setuid without a later exec.
	login := startHidden(t, uid, "login")
	hidden := startHidden(t, uid, "postgres")
	absent := filepath.Join(userDir, "absent")

	// Capabilities are per thread, and this thread exits with the test.
	runtime.LockOSThread()
	dropCapability(t, unix.CAP_SYS_PTRACE)
	for _, c := range []struct {
		name, dir string
		pid       int
		want      bool
	}{
		{"the owner may look", userDir, server, true},
		{"the owner may look, and it is not", userDir, asUser, false},
		{"its own user may look", absent, asUser, false},
		{"root's is none", absent, asRoot, false},
		{"what its own user may not look at is none", userDir, login, false},
	} {
		if got, err := HasCwd(c.pid, c.dir); err != nil || got != c.want {
			t.Errorf("without CAP_SYS_PTRACE: %s: %v, %v, want %v", c.name, got, err, c.want)
		}
	}
	if _, err := HasCwd(hidden, userDir); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("hidden, and called as a server: %v, want doubt", err)
	}
	dropCapability(t, unix.CAP_SETUID) // nor may it act as another user
	for _, c := range []struct {
		name, dir string
		pid       int
		wantErr   bool
	}{
		{"no server runs as root", userDir, asRoot, false},
		{"nor as another than the owner", rootDir, asUser, false},
		{"but as the owner", userDir, asUser, true},
		{"no owner to compare", absent, asUser, true},
		{"no owner, but root", absent, asRoot, false},
	} {
		got, err := HasCwd(c.pid, c.dir)
		if got || (err != nil) != c.wantErr || err != nil && !errors.Is(err, fs.ErrPermission) {
			t.Errorf("%s: %v, %v, want doubt %v", c.name, got, err, c.wantErr)
		}
	}
}

func dropCapability(t *testing.T, capability uint) {
	t.Helper()
	head := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var caps [2]unix.CapUserData
	must.Succeed(t, unix.Capget(&head, &caps[0]))
	caps[0].Effective &^= 1 << capability
	must.Succeed(t, unix.Capset(&head, &caps[0]))
	if _, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", os.Getppid())); !errors.Is(err, fs.ErrPermission) {
		t.Fatalf("without CAP_SYS_PTRACE, looking at the parent: %v", err)
	}
}
