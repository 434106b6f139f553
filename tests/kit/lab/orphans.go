package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/poll"
)

// killTimeout bounds the wait for killed processes to exit, which disk I/O can delay.
const killTimeout = 60 * time.Second

// ownerEnv marks the lab's processes with PID:START:PIDNS of the owner.
const ownerEnv = "PGHA_LAB_OWNER"

func ownerMarker() (string, error) {
	ns, err := os.Readlink("/proc/self/ns/pid")
	if err != nil {
		return "", fmt.Errorf("read own namespace: %w", err)
	}
	start, err := startTime(os.Getpid())
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s=%d:%s:%s", ownerEnv, os.Getpid(), start, ns), nil
}

// isOrphaned reports whether environ, the content of /proc/PID/environ, names a dead owner. An owner in a PID namespace other
// than ns cannot be checked and counts as alive.
func isOrphaned(environ, ns string, start func(pid int) (string, error)) bool {
	for entry := range strings.SplitSeq(environ, "\x00") {
		marker, ok := strings.CutPrefix(entry, ownerEnv+"=")
		if !ok {
			continue
		}
		fields := strings.SplitN(marker, ":", 3)
		if len(fields) != 3 || fields[2] != ns {
			return false
		}
		pid, err := strconv.Atoi(fields[0])
		if err != nil {
			return false
		}
		started, err := start(pid)
		if err != nil {
			return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH)
		}
		return started != fields[1]
	}
	return false
}

// killOrphans kills processes whose owner is dead. These are clients in a switch, since hosts die with their owner.
func killOrphans(ctx context.Context) error {
	ns, err := os.Readlink("/proc/self/ns/pid")
	if err != nil {
		return fmt.Errorf("read own namespace: %w", err)
	}
	err = killAll(ctx, func(pid int) bool {
		environ, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
		return err == nil && isOrphaned(string(environ), ns, startTime)
	})
	if err != nil {
		return fmt.Errorf("kill a dead lab's processes: %w", err)
	}
	return nil
}

// killAll kills the processes that match until there are none.
func killAll(ctx context.Context, match func(pid int) bool) error {
	for {
		pids, err := listPIDs()
		if err != nil {
			return err
		}
		remaining := 0
		for _, pid := range pids {
			if pid == os.Getpid() || !match(pid) {
				continue
			}
			remaining++
			if err := unix.Kill(pid, unix.SIGKILL); err != nil && !errors.Is(err, unix.ESRCH) {
				return fmt.Errorf("kill process %d: %w", pid, err)
			}
		}
		if remaining == 0 {
			return nil
		}
		if !poll.Sleep(ctx, pollInterval) {
			return fmt.Errorf("%d processes did not exit: %w", remaining, ctx.Err())
		}
	}
}
