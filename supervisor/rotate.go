package supervisor

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// rotate moves the part of the log file already read to LogFile.1. The child keeps its descriptor, so the file itself must stay.
// If the file system can collapse a range (ext4, XFS), this is atomic and loses no concurrent writes; LogFile.1 and LogFile then
// form one stream, split at a block rather than a line. Otherwise it copies and truncates, and a line written in the microseconds
// between the two is lost.
func (t *tail) rotate() error {
	if err := t.shiftRotated(); err != nil {
		return err
	}
	cut, err := t.cutPoint()
	if err != nil {
		return err
	}
	copied := int64(0)
	if t.collapse && cut > 0 {
		if err := t.copyToRotated(0, cut); err != nil {
			return err
		}
		// Save first, so that a crash in between repeats lines instead of skipping them.
		if err := t.saveAt(t.off - int64(len(t.partial)) - cut); err != nil {
			return err
		}
		if err := unix.Fallocate(int(t.f.Fd()), unix.FALLOC_FL_COLLAPSE_RANGE, 0, cut); err == nil {
			t.off -= cut
			return nil
		}
		t.collapse, copied = false, cut
	}
	return t.truncate(copied)
}

// cutPoint returns how many leading bytes can be removed: full blocks that have been read, and never the entire file.
func (t *tail) cutPoint() (int64, error) {
	var sfs unix.Statfs_t
	if err := unix.Fstatfs(int(t.f.Fd()), &sfs); err != nil {
		return 0, fmt.Errorf("read block size: %w", err)
	}
	bs := max(int64(sfs.Bsize), 1) //nolint:unconvert // narrower on some architectures
	return (t.off - 1) / bs * bs, nil
}

// truncate copies the log file from offset copied on, then empties it.
func (t *tail) truncate(copied int64) error {
	// Catch up with concurrent writes a bounded number of times.
	for range 10 {
		if err := t.copyToRotated(copied, t.off); err != nil {
			return err
		}
		copied = t.off
		if err := t.readMore(maxRead); err != nil {
			return err
		}
		if t.off == copied {
			break
		}
	}
	if err := t.f.Truncate(0); err != nil {
		return fmt.Errorf("truncate log file: %w", err)
	}
	t.off = 0
	return t.saveAt(0)
}

// shiftRotated renames LogFile.1 to .2 and so on. The oldest file is deleted before a new file is written, since the disk may be full.
func (t *tail) shiftRotated() error {
	for i := t.spec.LogKeep; i > 0; i-- {
		var err error
		if i == t.spec.LogKeep {
			err = os.Remove(t.rotatedPath(i))
		} else {
			err = os.Rename(t.rotatedPath(i), t.rotatedPath(i+1))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("shift old log files: %w", err)
		}
	}
	return nil
}

func (t *tail) rotatedPath(i int) string { return t.spec.LogFile + "." + strconv.Itoa(i) }

// copyToRotated appends a range of the log file to LogFile.1. On a full disk the range is lost, which is better than a log that
// keeps growing.
func (t *tail) copyToRotated(from, to int64) error {
	dst, err := os.OpenFile(t.rotatedPath(1), os.O_WRONLY|os.O_APPEND|os.O_CREATE|syscall.O_NOFOLLOW, 0o640)
	if err != nil {
		return fmt.Errorf("open old log file: %w", err)
	}
	_, err = io.Copy(dst, io.NewSectionReader(t.f, from, to-from))
	if err := errors.Join(err, dst.Close()); err != nil {
		if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
			t.log.Warn("disk full: old log output is discarded", "file", t.rotatedPath(1), "err", err)
			return nil
		}
		return fmt.Errorf("copy to old log file: %w", err)
	}
	return nil
}
