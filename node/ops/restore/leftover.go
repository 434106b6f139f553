package restore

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

	"pgha/internal/pgdata"
	"pgha/internal/procstat"
)

// endAll ends every process of a scratch server, and waits until none is left: those that
// work in its data directory, and a pgBackRest that still restores into it.
func endAll(ctx context.Context, dataDir string) error {
	for begun := time.Now(); ; {
		pids, err := processes(dataDir)
		if err != nil || len(pids) == 0 {
			return err
		}
		sig := unix.SIGQUIT
		if time.Since(begun) > endGrace {
			sig = unix.SIGKILL
		}
		for _, pid := range pids {
			if err := end(pid, dataDir, sig); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("end what runs in %s: %w", dataDir, context.Cause(ctx))
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// end sends a signal to a process if it is one of a scratch server, whoever else may have
// got its number since.
func end(pid int, dataDir string, sig unix.Signal) error {
	fd, err := procstat.Hold(pid)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	if is, err := belongs(pid, dataDir); err != nil || !is {
		return err
	}
	if err := unix.PidfdSendSignal(fd, sig, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("end process %d of a scratch server: %w", pid, err)
	}
	return nil
}

// processes lists those that belong to a scratch server.
func processes(dataDir string) (pids []int, err error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, fmt.Errorf("look for scratch servers: %w", err)
	}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		is, err := belongs(pid, dataDir)
		if err != nil {
			return nil, err
		}
		if is {
			pids = append(pids, pid)
		}
	}
	return pids, nil
}

// belongs says whether a process is one of a scratch server.
func belongs(pid int, dataDir string) (bool, error) {
	// Everybody may read it. That of a process that is dead and not reaped is empty.
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil && !pgdata.Ended(err) {
		return false, fmt.Errorf("look for scratch servers: %w", err)
	}
	if slices.Contains(strings.Split(string(line), "\x00"), "--pg1-path="+dataDir) {
		return true, nil
	}
	return pgdata.WorksIn(pid, dataDir)
}
