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

// ErrHidden means that even its own user cannot inspect a process, because it has capabilities or made itself non-dumpable.
var ErrHidden = errors.New("not even the owner of the process can inspect it")

// Inspect calls f, which reads files under /proc/PID that need ptrace access. The process's own user has that access, but root
// without CAP_SYS_PTRACE does not. So if f fails with fs.ErrPermission, Inspect retries it with that user's file system IDs. Only
// f's own system calls are affected; it must not start goroutines.
//
// If the retry is denied, the error matches both fs.ErrPermission and ErrHidden. It does not match ErrHidden if this process
// cannot switch users.
func Inspect(pid int, f func() error) error {
	err := f()
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	uid, gid, uerr := effectiveIDs(pid)
	if uerr != nil {
		return errors.Join(err, uerr)
	}
	if uid == unix.Geteuid() {
		return err
	}
	// The kernel checks the thread's file system IDs.
	runtime.LockOSThread()
	oldGID, gerr := unix.SetfsgidRetGid(gid)
	oldUID, uerr := unix.SetfsuidRetUid(uid)
	current, nerr := unix.SetfsuidRetUid(-1) // the call above fails silently
	if gerr == nil && uerr == nil && nerr == nil && current == uid {
		if err = f(); errors.Is(err, fs.ErrPermission) {
			err = fmt.Errorf("%w: %w", ErrHidden, err)
		}
	}
	_, uerr = unix.SetfsuidRetUid(oldUID)
	_, gerr = unix.SetfsgidRetGid(oldGID)
	if uerr == nil && gerr == nil && unix.Geteuid() == oldUID {
		runtime.UnlockOSThread()
	} // otherwise the thread exits with this goroutine
	return err
}

// effectiveIDs reads /proc/PID/status, because /proc/PID itself may be owned by root.
func effectiveIDs(pid int) (uid, gid int, err error) {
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
