package pgtool

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/poll"
	"pgha/internal/base/procstat"
)

// KillGrace is the time between SIGQUIT and SIGKILL.
const KillGrace = 10 * time.Second

// KillAllIn terminates all [Processes] of the data directories and waits until none is left.
func KillAllIn(ctx context.Context, dataDirs ...string) error {
	for start := time.Now(); ; {
		pids, err := Processes(dataDirs...)
		if err != nil || len(pids) == 0 {
			return err
		}
		sig := unix.SIGQUIT
		if time.Since(start) > KillGrace {
			sig = unix.SIGKILL
		}
		for _, pid := range pids {
			if err := signal(pid, dataDirs, sig); err != nil {
				return err
			}
		}
		if !poll.Sleep(ctx, 50*time.Millisecond) {
			return fmt.Errorf("terminate the processes in %s: %w", strings.Join(dataDirs, " and "), context.Cause(ctx))
		}
	}
}

// signal checks the process again while it holds a pidfd, because the PID may have been reused.
func signal(pid int, dataDirs []string, sig unix.Signal) error {
	fd, err := procstat.OpenPidfd(pid)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	if found, err := usesDataDir(pid, dataDirs); err != nil || !found {
		return err
	}
	if err := unix.PidfdSendSignal(fd, sig, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("terminate process %d: %w", pid, err)
	}
	return nil
}

// Processes lists the processes whose working directory is one of dataDirs, and each pgBackRest or pg_upgrade that writes to one.
func Processes(dataDirs ...string) (pids []int, err error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		found, err := usesDataDir(pid, dataDirs)
		if err != nil {
			return nil, err
		}
		if found {
			pids = append(pids, pid)
		}
	}
	return pids, nil
}

func usesDataDir(pid int, dataDirs []string) (bool, error) {
	cmdline, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // empty for a zombie
	if err != nil && !pgdata.IsProcessGone(err) {
		return false, fmt.Errorf("list processes: %w", err)
	}
	args := strings.Split(string(cmdline), "\x00")
	for _, dir := range dataDirs {
		if slices.Contains(args, "--pg1-path="+dir) || slices.Contains(args, "--new-datadir="+dir) {
			return true, nil
		}
		if found, err := pgdata.HasCwd(pid, dir); err != nil || found {
			return found, err
		}
	}
	return false, nil
}
