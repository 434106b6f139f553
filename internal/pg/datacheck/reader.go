package datacheck

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pace"
	"pgha/internal/base/stall"
)

const (
	pagesPerRead = 512
	bytesPerRead = pagesPerRead * pageSize
	// A reader that has the disk to itself keeps this many reads in flight, because direct I/O has no read-ahead of its own.
	readAhead = 4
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
	buffer  []byte
}

func newReader(dataDir string) (*reader, error) {
	// Direct I/O needs aligned memory.
	buffer, err := unix.Mmap(-1, 0, readAhead*bytesPerRead, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, fmt.Errorf("allocate a buffer: %w", err)
	}
	_ = unix.Madvise(buffer, unix.MADV_HUGEPAGE) // contiguous memory allows larger requests to the disk
	return &reader{dataDir: dataDir, buffer: buffer}, nil
}

func (r *reader) close() { _ = unix.Munmap(r.buffer) }

// yield follows each request to the disk.
func (r *reader) yield(ctx context.Context) error {
	stall.Advance(ctx)
	pace.Yield(ctx)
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
	for c := range r.chunks(ctx, int(f.Fd()), pages) {
		if c.err != nil {
			return fmt.Errorf("read %s: %w", pages.File, c.err)
		}
		for i := range len(c.data) / pageSize {
			if !visit(c.first+int64(i), (*page)(c.data[i*pageSize:])) {
				return r.yield(ctx)
			}
		}
		if err := r.yield(ctx); err != nil || len(c.data) < bytesPerRead {
			return err
		}
	}
	return nil
}

// readSmall returns a file that is no larger than one of pg_xact. After an error, it returns the part before it.
func readSmall(dataDir, file string) ([]byte, error) {
	f, err := fsx.Open(filepath.Join(dataDir, file))
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) // the page cache would hide what the disk has
	return io.ReadAll(io.LimitReader(f, transactionsPerFile/transactionsPerByte))
}

// chunk is the result of one read. Only the end of the file or of the range makes it short.
type chunk struct {
	first int64 // page number
	data  []byte
	err   error
}

// chunks reads a range in order. A chunk's data is valid until the next iteration.
func (r *reader) chunks(ctx context.Context, fd int, pages Range) iter.Seq[chunk] {
	return func(yield func(chunk) bool) {
		var reads sync.WaitGroup
		defer reads.Wait() // they use the file and the buffer
		var pending []chan chunk
		for next := pages.From; next < pages.To || len(pending) > 0; pending = pending[1:] {
			depth := readAhead
			if pace.HasClients(ctx) {
				depth = 1
			}
			for ; next < pages.To && len(pending) < depth; next += pagesPerRead {
				first := next
				slot := int(first/pagesPerRead) % readAhead
				buffer := r.buffer[slot*bytesPerRead:][:min(pagesPerRead, pages.To-first)*pageSize]
				result := make(chan chunk, 1)
				reads.Go(func() { result <- readChunk(fd, first, buffer) })
				pending = append(pending, result)
			}
			if !yield(<-pending[0]) {
				return
			}
		}
	}
}

func readChunk(fd int, first int64, buffer []byte) chunk {
	filled := 0
	for filled < len(buffer) {
		n, err := unix.Pread(fd, buffer[filled:], first*pageSize+int64(filled))
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return chunk{err: err}
		}
		if n < pageSize {
			break
		}
		filled += n - n%pageSize // direct I/O needs an aligned position
	}
	return chunk{first: first, data: buffer[:filled]}
}

// isDiskError reports whether the disk or the file system cannot return a file's contents.
func isDiskError(err error) bool {
	return errors.Is(err, unix.EIO) || errors.Is(err, unix.ENODATA) || errors.Is(err, unix.EUCLEAN) || errors.Is(err, unix.EBADMSG)
}
