package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/poll"
)

// Kill sends SIGKILL to every process of the server in dataDir and waits until ProveGone succeeds or ctx is done. It is meant for
// a hung server: a suspended process reacts to no other termination signal. Committed data is recovered at the next start.
func Kill(ctx context.Context, dataDir string) error {
	for {
		var errs []error
		err := forEachServerProcess(dataDir, func(pid int) bool {
			errs = append(errs, killServerProcess(pid, dataDir))
			return true
		})
		gone := false
		if err == nil {
			gone, err = ProveGone(dataDir)
		}
		if gone {
			return nil
		}
		if !poll.Sleep(ctx, 10*time.Millisecond) { // it may just have forked
			return fmt.Errorf("kill PostgreSQL: %w", errors.Join(append(errs, err, ctx.Err())...))
		}
	}
}

// killServerProcess kills a process unless its PID has been reused.
func killServerProcess(pid int, dataDir string) error {
	fd, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("open pidfd of process %d: %w", pid, err)
	}
	defer func() { _ = unix.Close(fd) }()
	dir, err := pgdata.StatDir(dataDir)
	if err != nil {
		return err
	}
	if inDir, err := dir.IsCwdOf(pid); err != nil || !inDir {
		return err
	}
	if err := unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("kill process %d: %w", pid, err)
	}
	return nil
}
