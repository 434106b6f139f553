package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
)

// maxLockRetries is the number of retries, 50 ms apart. If a daemon was killed while forking, its child briefly holds the lock.
const maxLockRetries = 20

// LockDaemon ensures that no other daemon runs with these paths: a second daemon would take over the socket and the managed
// processes. A reset takes the lock too, so that no daemon starts meanwhile. The lock is released when the process exits.
func LockDaemon(p Paths) (unlock func(), err error) {
	if _, err := os.Lstat(p.Run); errors.Is(err, fs.ErrNotExist) { // every boot removes it
		if err := fsx.MakeDir(p.Run, 0o711, fsx.KeepOwner, fsx.KeepOwner); err != nil {
			return nil, err
		}
	}
	f, err := os.OpenFile(p.Lock(), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock file: %w", err)
	}
	for try := 0; ; try++ {
		if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil ||
			!errors.Is(err, unix.EWOULDBLOCK) || try == maxLockRetries {
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	if errors.Is(err, unix.EWOULDBLOCK) {
		pid, _ := io.ReadAll(io.LimitReader(f, 20)) // only for the message
		err = fmt.Errorf("pgha is already running on this host (pid %s), or is being reset: see pgha status", bytes.TrimSpace(pid))
	}
	if err == nil {
		err = errors.Join(f.Truncate(0), writeAtStart(f, fmt.Sprintln(os.Getpid())))
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() { _ = f.Close() }, nil // closing releases the lock
}

func writeAtStart(f *os.File, text string) error {
	_, err := f.WriteAt([]byte(text), 0)
	return err
}
