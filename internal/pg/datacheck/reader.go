package datacheck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
	"pgha/internal/base/poll"
)

const (
	pagesPerRead = 512
	// A paced reader works for at least workSlice, and then pauses pauseFactor times as long. It thus takes a fixed share of the
	// disk's time, and slows down when the disk or the processors are busy.
	workSlice   = 2 * time.Millisecond
	pauseFactor = 24
	maxPause    = 10 * time.Second
	// noFile is the size of a file that does not exist.
	noFile = -1
)

// Range is a range of pages in one file. From is included, and To is not.
type Range struct {
	File string `json:"file"` // relative to the data directory
	From int64  `json:"from"`
	To   int64  `json:"to"`
}

// reader reads the pages of a data directory into one buffer.
type reader struct {
	dataDir string
	paced   bool
	buffer  []byte
	resumed time.Time
}

func newReader(dataDir string, paced bool) (*reader, error) {
	// Direct I/O needs aligned memory.
	buffer, err := unix.Mmap(-1, 0, pagesPerRead*pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, fmt.Errorf("allocate a buffer: %w", err)
	}
	return &reader{dataDir: dataDir, paced: paced, buffer: buffer, resumed: time.Now()}, nil
}

func (r *reader) close() { _ = unix.Munmap(r.buffer) }

// yield pauses a paced reader whose slice is used up.
func (r *reader) yield(ctx context.Context) error {
	if worked := time.Since(r.resumed); r.paced && worked >= workSlice {
		poll.Sleep(ctx, min(pauseFactor*worked, maxPause))
		r.resumed = time.Now()
	}
	return context.Cause(ctx)
}

// size returns the number of whole pages in a file, or noFile. PostgreSQL ignores a partial page too.
func (r *reader) size(file string) (int64, error) {
	info, err := os.Stat(filepath.Join(r.dataDir, file))
	if errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 && isLoginFile(file) {
		return noFile, nil
	}
	if err != nil {
		return 0, err
	}
	return info.Size() / pageSize, nil
}

// read visits those pages of a range that exist, until visit returns false.
func (r *reader) read(ctx context.Context, pages Range, visit func(number int64, p *page) bool) error {
	if pages.From >= pages.To {
		return r.yield(ctx)
	}
	f, err := fsx.Open(filepath.Join(r.dataDir, pages.File))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	// The page cache would hide what the disk has, and lose the application's pages. Some file systems lack direct I/O.
	_, _ = unix.FcntlInt(f.Fd(), unix.F_SETFL, unix.O_DIRECT)
	for number := pages.From; number < pages.To; {
		if err := r.yield(ctx); err != nil {
			return err
		}
		n, err := unix.Pread(int(f.Fd()), r.buffer[:min(pagesPerRead, pages.To-number)*pageSize], number*pageSize)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case err != nil:
			return fmt.Errorf("read %s: %w", pages.File, err)
		case n < pageSize:
			return nil
		}
		for offset := 0; offset+pageSize <= n; offset += pageSize {
			if !visit(number, (*page)(r.buffer[offset:])) {
				return nil
			}
			number++
		}
	}
	return nil
}

// isDiskError reports whether the disk or the file system cannot return a file's contents.
func isDiskError(err error) bool {
	return errors.Is(err, unix.EIO) || errors.Is(err, unix.ENODATA) || errors.Is(err, unix.EUCLEAN) || errors.Is(err, unix.EBADMSG)
}
