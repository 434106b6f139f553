package config

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// lockWait is how often a lock is tried again, every 50 ms: a daemon that was
// killed while it forked has its lock held by the fork for a moment.
const lockWait = 20

// LockDaemon makes sure that no other daemon runs with these paths: a second
// one would take the socket and the children away from the first. The lock ends
// with the process.
func LockDaemon(p Paths) (unlock func(), err error) {
	f, err := os.OpenFile(p.Lock(), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock file: %w", err)
	}
	for try := 0; ; try++ {
		if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil || !errors.Is(err, unix.EWOULDBLOCK) || try == lockWait {
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	if errors.Is(err, unix.EWOULDBLOCK) {
		pid, _ := io.ReadAll(io.LimitReader(f, 20)) // for the message alone
		err = fmt.Errorf("pgha runs on this host already (pid %s): see pgha status", bytes.TrimSpace(pid))
	}
	if err == nil {
		err = errors.Join(f.Truncate(0), writeAt0(f, fmt.Sprintln(os.Getpid())))
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() { _ = f.Close() }, nil // which gives the lock back
}

// LockSetup has one command at a time make this host a node: automation repeats one that
// it has given up, while that goes on. It waits for the other until ctx ends; waiting is
// called once, if it does. The lock ends with the process.
func LockSetup(ctx context.Context, p Paths, waiting func()) (unlock func(), err error) {
	f, err := os.OpenFile(p.Run+".setup", os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock file: %w", err)
	}
	for told := false; ; told = true {
		if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); !errors.Is(err, unix.EWOULDBLOCK) {
			break
		}
		if !told {
			waiting()
		}
		select {
		case <-time.After(200 * time.Millisecond):
			continue
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		break
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("wait for the pgha init or join that runs on this host: %w", err), f.Close())
	}
	return func() { _ = f.Close() }, nil
}

func writeAt0(f *os.File, text string) error {
	_, err := f.WriteAt([]byte(text), 0)
	return err
}
