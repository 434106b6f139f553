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
)

// startIn starts a process that works in dir, as a user, until stop is called.
func startIn(t *testing.T, dir string, uid uint32) (pid int, stop func()) {
	t.Helper()
	cmd := exec.Command("cat")
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	in, err := cmd.StdinPipe()
	must(t, err)
	must(t, cmd.Start())
	stop = sync.OnceFunc(func() { must(t, errors.Join(in.Close(), cmd.Wait())) })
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
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { must(t, errors.Join(in.Close(), cmd.Wait())) })
	_, err = io.ReadAtLeast(out, make([]byte, 6), 6)
	must(t, err)
	return cmd.Process.Pid
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestWorksIn(t *testing.T) {
	dir := t.TempDir()
	link := filepath.Join(t.TempDir(), "link")
	must(t, os.Symlink(dir, link))
	pid, stop := startIn(t, dir, 0)
	check := func(when, dir string, want bool) {
		t.Helper()
		if got, err := WorksIn(pid, dir); err != nil || got != want {
			t.Errorf("%s: works in %s: %v, %v, want %v", when, dir, got, err, want)
		}
	}
	check("alive", dir, true)
	check("alive", link, true)
	check("alive", filepath.Dir(dir), false)
	check("alive", filepath.Join(dir, "absent"), false)
	must(t, os.Remove(dir))
	check("directory removed", dir, true)
	check("directory removed", filepath.Dir(dir), false)
	must(t, os.Mkdir(dir, 0o700))
	check("directory made again", dir, true)
	stop()
	check("ended", dir, false)
	if _, err := WorksIn(pid, dir+"/\x00"); err == nil {
		t.Error("a directory that cannot be looked at gives no error")
	}
}

// TestWorksInWithoutPermission has processes that may not be looked at, as in a
// container.
func TestWorksInWithoutPermission(t *testing.T) {
	const uid = 61234
	mine, others := t.TempDir(), t.TempDir()
	must(t, os.Chown(mine, uid, uid))
	must(t, os.Chmod(filepath.Dir(mine), 0o711))
	asRoot, _ := startIn(t, "/", 0)
	asUser, _ := startIn(t, "/", uid)
	server, _ := startIn(t, mine, uid)
	// As a login as the server's user has it: the user was changed, and nothing executed.
	login := startHidden(t, uid, "login")
	hidden := startHidden(t, uid, "postgres")
	absent := filepath.Join(mine, "absent")

	// Capabilities are a thread's; this one ends with the test.
	runtime.LockOSThread()
	drop(t, unix.CAP_SYS_PTRACE)
	for _, c := range []struct {
		name, dir string
		pid       int
		want      bool
	}{
		{"the owner may look", mine, server, true},
		{"the owner may look, and it is not", mine, asUser, false},
		{"its own user may look", absent, asUser, false},
		{"root's is none", absent, asRoot, false},
		{"what its own user may not look at is none", mine, login, false},
	} {
		if works, err := WorksIn(c.pid, c.dir); err != nil || works != c.want {
			t.Errorf("without CAP_SYS_PTRACE: %s: %v, %v, want %v", c.name, works, err, c.want)
		}
	}
	if _, err := WorksIn(hidden, mine); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("hidden, and called as a server: %v, want doubt", err)
	}
	drop(t, unix.CAP_SETUID) // nor may it act as another user
	for _, c := range []struct {
		name, dir string
		pid       int
		doubt     bool
	}{
		{"no server runs as root", mine, asRoot, false},
		{"nor as another than the owner", others, asUser, false},
		{"but as the owner", mine, asUser, true},
		{"no owner to compare", absent, asUser, true},
		{"no owner, but root", absent, asRoot, false},
	} {
		works, err := WorksIn(c.pid, c.dir)
		if works || (err != nil) != c.doubt || err != nil && !errors.Is(err, fs.ErrPermission) {
			t.Errorf("%s: %v, %v, want doubt %v", c.name, works, err, c.doubt)
		}
	}
}

func drop(t *testing.T, capability uint) {
	t.Helper()
	head := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var caps [2]unix.CapUserData
	must(t, unix.Capget(&head, &caps[0]))
	caps[0].Effective &^= 1 << capability
	must(t, unix.Capset(&head, &caps[0]))
	if _, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", os.Getppid())); !errors.Is(err, fs.ErrPermission) {
		t.Fatalf("without CAP_SYS_PTRACE, looking at the parent: %v", err)
	}
}
