package netlab

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Command returns a command that runs inside the host as root, in its own process group and with / as working directory (Cmd.Dir
// has no effect). It has the environment of a fresh login; append to Cmd.Env to extend it.
//
// Cmd.Process is a wrapper outside the host, which does not pass signals on. Killing the wrapper, with Cmd.Process.Kill
// or through ctx, kills the command but not its descendants. A command killed by signal N has exit status 128+N. Start fails if
// the host is off.
func (h *Host) Command(ctx context.Context, path string, args ...string) *exec.Cmd {
	// The shell stays outside the PID namespace; its child, the command, is inside. nsenter could fork too, but it stops itself
	// when the command is stopped and never resumes.
	argv := []string{
		"--no-fork", "-t", strconv.Itoa(h.PID()), "-m", "-n", "-p", "-u", "-i", "--",
		"/bin/sh", "-c", `"$@"; exit $?`, "sh", "setpriv", "--pdeathsig", "KILL", "--", path,
	}
	argv = slices.Concat(h.cgroupWrapper(), []string{"nsenter"}, argv, args)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "LANG=C.UTF-8"}
	cmd.Env = append(cmd.Env, h.lab.env...)
	if term, ok := os.LookupEnv("TERM"); ok {
		cmd.Env = append(cmd.Env, "TERM="+term)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.WaitDelay = WaitDelay
	if !h.Alive() {
		cmd.Err = h.ErrOff()
	}
	return cmd
}

// SetCgroup makes later commands start in the cgroup with this directory. "" undoes that.
func (h *Host) SetCgroup(dir string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.cgroup = dir
}

func (h *Host) cgroupWrapper() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.cgroup == "" {
		return nil
	}
	return []string{"/bin/sh", "-c", `echo 0 >"$0/cgroup.procs" && exec "$@"`, h.cgroup}
}

// Run runs a command inside the host and returns its standard output. Errors include its standard error. Run returns when the
// command exits, even if a daemonized child keeps the output open.
func (h *Host) Run(ctx context.Context, path string, args ...string) (string, error) {
	return h.Output(h.Command(ctx, path, args...))
}

// Output is like Run for a prepared Command.
func (h *Host) Output(cmd *exec.Cmd) (string, error) {
	// Use memfds: with pipes, Wait would block until the last descendant closes them.
	stdout, err := memFile("stdout")
	if err != nil {
		return "", err
	}
	defer func() { _ = stdout.Close() }()
	stderr, err := memFile("stderr")
	if err != nil {
		return "", err
	}
	defer func() { _ = stderr.Close() }()
	cmd.Stdout, cmd.Stderr = stdout, stderr
	runErr := cmd.Run()
	output, err := readBack(stdout)
	if err != nil {
		return "", err
	}
	if runErr == nil {
		return output, nil
	}
	errOutput, err := readBack(stderr)
	if err != nil {
		return output, err
	}
	return output, fmt.Errorf("run on %s: %w: %s", h.name, runErr, strings.TrimSpace(errOutput))
}

func memFile(name string) (*os.File, error) {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create file for %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

func readBack(f *os.File) (string, error) {
	var b bytes.Buffer
	if _, err := io.Copy(&b, io.NewSectionReader(f, 0, 1<<40)); err != nil {
		return "", fmt.Errorf("read %s: %w", f.Name(), err)
	}
	return b.String(), nil
}
