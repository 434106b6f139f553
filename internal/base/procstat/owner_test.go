//go:build integration || full

package procstat

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func TestInspectOtherUserWithoutPtrace(t *testing.T) {
	const uid, gid = 54321, 54322
	cmd := exec.Command("/bin/sleep", "600")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: gid}, Pdeathsig: syscall.SIGKILL}
	runtime.LockOSThread() // Pdeathsig needs this too
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
	// This thread, which ends with the test, loses the capability.
	head := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var caps [2]unix.CapUserData
	if err := unix.Capget(&head, &caps[0]); err != nil {
		t.Fatal(err)
	}
	caps[0].Effective &^= 1 << unix.CAP_SYS_PTRACE
	caps[0].Permitted &^= 1 << unix.CAP_SYS_PTRACE
	if err := unix.Capset(&head, &caps[0]); err != nil {
		t.Fatal(err)
	}
	link := fmt.Sprintf("/proc/%d/exe", cmd.Process.Pid)
	if _, err := os.Readlink(link); !errors.Is(err, fs.ErrPermission) {
		t.Fatalf("without Look: %v, want that it is not permitted", err)
	}
	var got string
	err := Inspect(cmd.Process.Pid, func() (err error) { got, err = os.Readlink(link); return err })
	if want, _ := filepath.EvalSymlinks("/bin/sleep"); err != nil || got != want {
		t.Errorf("%q, %v; want %q", got, err, want)
	}
	if now, err := unix.SetfsuidRetUid(-1); err != nil || now != os.Geteuid() {
		t.Errorf("the thread acts as %d afterwards, %v", now, err)
	}
	// Errors from f are returned unchanged.
	failed := errors.New("failed")
	if err := Inspect(cmd.Process.Pid, func() error { return failed }); !errors.Is(err, failed) {
		t.Errorf("error is %v", err)
	}
}
