package warm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// readPages is the length of the longest read: 256 KiB, which cloud disks count as one operation.
const readPages = 32

// loader reads the primary's cached pages during one round.
type loader struct {
	dataDir string
	urgent  bool
	active  func() bool // false ends the round
	// capacity is the number of pages that fit into memory. Each round keeps the same first pages, which later reads would evict.
	capacity int
	budget   readBudget

	wanted, found int // the primary's cached pages that exist here, and those of them that were cached already
	buffer        [readPages * pageSize]byte
}

// load reads the listed pages that are not cached. It returns the CPU time used, without that of the reads.
func (l *loader) load(ctx context.Context, files []cachedFile) (time.Duration, error) {
	t, release := newThrottle(l.urgent)
	defer release()
	var readCPU time.Duration
	for _, file := range files {
		if !isRelation(file.Path) {
			return 0, fmt.Errorf("the primary listed %.100q, which is not a relation file", file.Path)
		}
		err := inspect(filepath.Join(l.dataDir, file.Path), func(f *os.File, pages int, cached bitmap) error {
			for start := 0; start < min(pages, 8*len(file.Pages)); start += readPages {
				missing := l.selectMissing(file.Pages, cached, start, min(start+readPages, pages))
				if len(missing) == 0 || !l.budget.take(missing[len(missing)-1]-missing[0]+1, l.capacity) {
					continue
				}
				if !l.active() {
					return context.Canceled
				}
				before := t.cpu()
				if err := errors.Join(l.read(f, missing, cached), t.pause(ctx)); err != nil {
					return err
				}
				readCPU += t.cpu() - before
			}
			return nil
		})
		if err = errors.Join(err, t.yield(ctx)); err != nil {
			return 0, err
		}
	}
	return t.cpu() - readCPU, nil
}

// selectMissing counts the wanted pages from start up to end, and returns those to read.
func (l *loader) selectMissing(wanted, cached bitmap, start, end int) (missing []int) {
	for page := start; page < end; page++ {
		if !wanted.has(page) {
			continue
		}
		if l.wanted++; cached.has(page) {
			l.found++
		} else if l.wanted <= l.capacity {
			missing = append(missing, page)
		}
	}
	return missing
}

// read caches the missing pages with one request, and evicts the other pages that the request has loaded.
func (l *loader) read(f *os.File, missing []int, cached bitmap) error {
	first, last := missing[0], missing[len(missing)-1]
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) // no readahead; a failure only costs memory
	if _, err := f.ReadAt(l.buffer[:(last-first+1)*pageSize], int64(first)*pageSize); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	for page := first; page < last; page++ {
		if page == missing[0] {
			missing = missing[1:]
		} else if !cached.has(page) {
			_ = unix.Fadvise(int(f.Fd()), int64(page)*pageSize, pageSize, unix.FADV_DONTNEED)
		}
	}
	return nil
}
