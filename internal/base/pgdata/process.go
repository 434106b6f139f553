package pgdata

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"pgha/internal/base/procstat"
)

// Dir identifies a data directory, the working directory of all server processes.
type Dir struct {
	path   string
	exists bool
	stat   unix.Stat_t
}

// StatDir returns the directory at path, which need not exist.
func StatDir(path string) (Dir, error) {
	d := Dir{path: filepath.Clean(path)}
	err := unix.Stat(path, &d.stat)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Dir{}, fmt.Errorf("stat data directory %s: %w", path, err)
	}
	d.exists = err == nil
	return d, nil
}

// IsCwdOf reports whether process pid is alive and has d as its working directory, even if d was deleted. An error means that the
// process cannot be inspected and, by its user and name, could be a server.
func (d Dir) IsCwdOf(pid int) (bool, error) {
	link := fmt.Sprintf("/proc/%d/cwd", pid)
	var cwd unix.Stat_t
	err := unix.Stat(link, &cwd)
	if errors.Is(err, fs.ErrPermission) {
		if uid, uidErr := effectiveUID(pid); uidErr == nil && d.mayRunServer(uid) {
			err = procstat.Inspect(pid, func() error { return unix.Stat(link, &cwd) })
			if errors.Is(err, procstat.ErrHidden) && !mayBePostgres(pid) {
				// A process is hidden if it changed its user, has capabilities or protects secrets, like a login session or an
				// SSH agent. A server executed by its own user is not.
				return false, nil
			}
		}
	}
	switch {
	case IsProcessGone(err):
		return false, nil
	case errors.Is(err, fs.ErrPermission):
		uid, uidErr := effectiveUID(pid)
		isOtherUser := uidErr == nil && !d.mayRunServer(uid)
		if isOtherUser || IsProcessGone(uidErr) {
			return false, nil
		}
	}
	if err != nil {
		return false, fmt.Errorf("read working directory of process %d: %w", pid, err)
	}
	if d.exists && cwd.Dev == d.stat.Dev && cwd.Ino == d.stat.Ino {
		return true, nil
	}
	if cwd.Nlink > 0 {
		return false, nil
	}
	var target string
	err = procstat.Inspect(pid, func() (err error) { target, err = os.Readlink(link); return err })
	if err != nil && !IsProcessGone(err) {
		return false, fmt.Errorf("read working directory of process %d: %w", pid, err)
	}
	return target == d.path+" (deleted)", nil
}

// mayRunServer reports whether a user could run a server in d. A server runs as the owner of its data directory, never as root.
// The owner of a deleted directory is unknown.
func (d Dir) mayRunServer(uid uint32) bool { return uid != 0 && (!d.exists || uid == d.stat.Uid) }

// HasCwd combines [StatDir] and [Dir.IsCwdOf].
func HasCwd(pid int, dir string) (bool, error) {
	d, err := StatDir(dir)
	if err != nil {
		return false, err
	}
	return d.IsCwdOf(pid)
}

// mayBePostgres reports whether a process is named postgres or its name is unknown. Process names are world-readable.
func mayBePostgres(pid int) bool {
	comm, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	if err != nil {
		return !IsProcessGone(err)
	}
	return strings.TrimSpace(string(comm)) == "postgres"
}

// effectiveUID reads /proc/PID/status, because /proc/PID itself may be owned by root.
func effectiveUID(pid int) (uint32, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, fmt.Errorf("read owner of process %d: %w", pid, err)
	}
	_, line, _ := strings.Cut(string(data), "\nUid:")
	var real, effective uint32
	if _, err := fmt.Sscan(line, &real, &effective); err != nil {
		return 0, fmt.Errorf("read owner of process %d: %w", pid, err)
	}
	return effective, nil
}

// IsProcessGone reports whether a read under /proc/PID failed because the process has exited.
func IsProcessGone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH)
}
