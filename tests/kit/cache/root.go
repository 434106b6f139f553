package cache

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// BuildRoot creates the root file system root unless it is fresh. The shell script gets the directory to create, followed by args,
// and may use [MirrorFunctions]. An error includes the end of its output.
func BuildRoot(ctx context.Context, root, script string, args ...string) error {
	if err := os.MkdirAll(Dir(), 0o755); err != nil {
		return fmt.Errorf("make root file system cache: %w", err)
	}
	// Tests of several packages may find it missing at the same time.
	lockFile, err := lock(root + ".lock")
	if err != nil {
		return err
	}
	defer lockFile.Close()
	if IsFresh(root) {
		return nil
	}
	// The root gets its name last, so that a partial one is never used.
	tmp := root + ".tmp"
	if err := errors.Join(os.RemoveAll(root), os.RemoveAll(tmp)); err != nil {
		return fmt.Errorf("remove old root file system: %w", err)
	}
	cmd := exec.CommandContext(ctx, "/bin/sh", append([]string{"-c", MirrorFunctions + script, "build", tmp}, args...)...)
	// A private mount namespace cleans up the script's mounts on exit.
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS, Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	// A build that outlives a killed test keeps the lock, which protects its directory.
	cmd.ExtraFiles = []*os.File{lockFile}
	if out, err := cmd.CombinedOutput(); err != nil {
		return errors.Join(fmt.Errorf("build %s: %w\n%s", root, err, Tail(out)), os.RemoveAll(tmp))
	}
	// A copy of another root has that root's age.
	if err := os.Chtimes(tmp, time.Time{}, time.Now()); err != nil {
		return err
	}
	return os.Rename(tmp, root)
}

// lock waits for the exclusive lock on the file, which is held while it or an
// inherited copy is open.
func lock(file string) (*os.File, error) {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, fmt.Errorf("open lock: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", file, err), f.Close())
	}
	return f, nil
}

// Tail returns the end of a program's output, enough to see why it failed.
func Tail(out []byte) string {
	const limit = 4096
	if len(out) > limit {
		out = out[len(out)-limit:]
	}
	return strings.TrimSpace(string(out))
}
