package procstat

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrHidden says that a process may not even be looked at by its own user: it has
// capabilities, or has asked for that.
var ErrHidden = errors.New("hidden from its own user")

// Look calls f, which looks at files below /proc/PID that the kernel shows to
// those alone who may trace the process: root without CAP_SYS_PTRACE may not,
// the process's own user may. So f is called again as that user, with its view of
// the file system's permissions, where it fails with fs.ErrPermission at first.
// Nothing but f's own system calls is affected; it must start no goroutine. The
// error is fs.ErrPermission as well as ErrHidden if that does not help, and not
// ErrHidden where this process may not act as another user.
func Look(pid int, f func() error) error {
	err := f()
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	uid, gid, uerr := owner(pid)
	if uerr != nil {
		return errors.Join(err, uerr)
	}
	if uid == unix.Geteuid() {
		return err
	}
	// What the kernel checks here are the thread's file system ids.
	runtime.LockOSThread()
	oldGID, gerr := unix.SetfsgidRetGid(gid)
	oldUID, uerr := unix.SetfsuidRetUid(uid)
	now, nerr := unix.SetfsuidRetUid(-1) // the call above fails without a word
	if gerr == nil && uerr == nil && nerr == nil && now == uid {
		if err = f(); errors.Is(err, fs.ErrPermission) {
			err = fmt.Errorf("%w: %w", ErrHidden, err)
		}
	}
	_, uerr = unix.SetfsuidRetUid(oldUID)
	_, gerr = unix.SetfsgidRetGid(oldGID)
	if uerr == nil && gerr == nil && unix.Geteuid() == oldUID {
		runtime.UnlockOSThread()
	} // or else the thread ends with this goroutine
	return err
}

// owner returns the effective user and group of a process. The owner of
// /proc/PID may be root instead.
func owner(pid int) (uid, gid int, err error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, 0, fmt.Errorf("read owner of process %d: %w", pid, err)
	}
	var real int
	for key, to := range map[string]*int{"\nUid:": &uid, "\nGid:": &gid} {
		_, line, _ := strings.Cut(string(data), key)
		if _, err := fmt.Sscan(line, &real, to); err != nil {
			return 0, 0, fmt.Errorf("read owner of process %d: %w", pid, err)
		}
	}
	return uid, gid, nil
}
