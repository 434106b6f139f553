package warm

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pagecache"
)

const (
	pageSize    = 8192    // PostgreSQL's; the nodes' kernels may have different page sizes
	segmentSize = 1 << 30 // the largest relation file
	// These limits keep a batch below the size limit of an API response.
	maxBatchFiles = 10000
	maxBatchBytes = 32 << 30
)

var (
	relationDir  = regexp.MustCompile(`^(global|base(/\d+)?|pg_tblspc(/\d+(/PG_\d+_\d+(/\d+)?)?)?)$`)
	relationName = regexp.MustCompile(`^\d+(_fsm|_vm)?(\.\d+)?$`)
)

// isRelation reports whether path, relative to the data directory, names a file of a table or index that is not temporary.
func isRelation(path string) bool {
	dir, name := filepath.Split(path)
	return dir != "" && len(path) < 100 && relationDir.MatchString(dir[:len(dir)-1]) && relationName.MatchString(name)
}

// bitmap has one bit for each page of a file.
type bitmap []byte

func (b bitmap) has(page int) bool { return page/8 < len(b) && b[page/8]&(1<<(page%8)) != 0 }

type batchRequest struct {
	After  string `json:"after"`  // Next of the previous batch
	Urgent bool   `json:"urgent"` // a switchover is waiting
	// Buffers selects the pages in shared_buffers. Otherwise the batch has the other pages in the page cache.
	Buffers bool `json:"buffers"`
}

type cachedFile struct {
	Path  string `json:"path"`
	Pages bitmap `json:"pages"`
}

// batch is a part of the list of cached pages.
type batch struct {
	Files []cachedFile  `json:"files"`
	Next  string        `json:"next"`   // empty in the last batch
	CPU   time.Duration `json:"cpu_ns"` // used to build the batch
}

// listCached returns the cached pages of up to maxFiles relation files that follow req.After.
func listCached(ctx context.Context, dataDir string, buffers map[string]bitmap, req batchRequest, maxFiles int) (b batch, err error) {
	t, release := newThrottle(req.Urgent)
	defer release()
	files, bytes := 0, int64(0)
	err = walkRelations(dataDir, "", req.After, func(path string) error {
		listed, pages := buffers[path], 8*len(buffers[path])
		if !req.Buffers {
			var err error
			if listed, pages, err = cachedExcept(filepath.Join(dataDir, path), listed); err != nil {
				return err
			}
		} else if pages == 0 {
			return t.yield(ctx)
		}
		if bytes += int64(pages) * pageSize; len(listed) > 0 {
			b.Files = append(b.Files, cachedFile{path, listed})
		}
		if files++; files >= maxFiles || bytes >= maxBatchBytes {
			b.Next = path
			return fs.SkipAll
		}
		return t.yield(ctx)
	})
	if errors.Is(err, fs.SkipAll) {
		err = nil
	}
	b.CPU = t.cpu()
	return b, err
}

// cachedExcept returns a file's cached pages that are not in buffered, and its length in pages.
func cachedExcept(path string, buffered bitmap) (others bitmap, length int, err error) {
	err = inspect(path, func(_ *os.File, pages int, cached bitmap) error {
		for i := range min(len(cached), len(buffered)) {
			cached[i] &^= buffered[i]
		}
		others, length = cached, pages
		return nil
	})
	return others, length, err
}

// walkRelations visits, in lexical order, the relation files whose paths start with prefix and sort after the given path.
func walkRelations(dataDir, prefix, after string, visit func(path string) error) error {
	dir, err := fsx.OpenDir(filepath.Join(dataDir, prefix))
	if err != nil {
		return ignoreDropped(err)
	}
	names, err := dir.Readdirnames(0)
	if err = errors.Join(err, dir.Close()); err != nil {
		return ignoreDropped(err)
	}
	slices.Sort(names)
	for _, name := range names {
		switch path := prefix + name; {
		case path+"0" <= after: // "0" follows "/", so all paths below a directory are done too
		case relationDir.MatchString(path):
			err = walkRelations(dataDir, path+"/", after, visit)
		case path > after && isRelation(path):
			err = visit(path)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// inspect calls use with the open file, its length in pages and its cached pages. It skips a missing, empty or oversized file.
func inspect(path string, use func(f *os.File, pages int, cached bitmap) error) error {
	f, err := fsx.Open(path)
	if err != nil {
		return ignoreDropped(err)
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 || info.Size() > segmentSize {
		return err
	}
	resident, err := pagecache.Resident(f)
	if err != nil {
		return err
	}
	kernelPage := os.Getpagesize()
	pages := min(int(info.Size()), len(resident)*kernelPage) / pageSize
	cached, length := make(bitmap, (pages+7)/8), 0
	for page := range pages {
		if resident[page*pageSize/kernelPage]&resident[((page+1)*pageSize-1)/kernelPage]&1 != 0 {
			cached[page/8] |= 1 << (page % 8)
			length = page/8 + 1
		}
	}
	return use(f, pages, cached[:length])
}

func ignoreDropped(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
