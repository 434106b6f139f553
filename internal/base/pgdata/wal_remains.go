package pgdata

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"

	"pgha/internal/base/fsx"
	"pgha/internal/base/wal"
)

// The functions in this file read only pg_wal, so they work on a data directory that has lost everything else.

// WALRun is a run of WAL in a data directory. It is zero if there is none.
type WALRun struct {
	// Timeline and LSN are the end of the last complete record.
	Timeline uint32
	LSN      uint64
	// Files are the paths of the segments, in order. The last one may be unfinished.
	Files []string
}

// FindLastWAL returns the end of the newest WAL in dir, even if a gap precedes it. An error means that the end is unknown.
func FindLastWAL(ctx context.Context, dir string) (WALRun, error) {
	segment, size, err := findLastSegment(dir)
	if err != nil || size == 0 {
		return WALRun{}, err
	}
	start := segment.Start(size)
	history, err := readHistory(dir, segment.Timeline)
	if err != nil {
		return WALRun{}, err
	}
	last, err := readRun(ctx, dir, history, start, size)
	if last.LSN == 0 { // the file has only a part of a record
		last = WALRun{Timeline: segment.Timeline, LSN: start}
	}
	return last, err
}

// FindWALAfter returns the WAL in dir that continues an archive without a gap, along the history of the timeline follow. The archive ends
// with a file of a timeline at lsn. After an error, the result is the WAL that could be read.
func FindWALAfter(ctx context.Context, dir string, timeline uint32, lsn uint64, follow uint32) (WALRun, error) {
	_, size, err := findLastSegment(dir)
	if err != nil || size == 0 {
		return WALRun{}, err
	}
	history, err := readHistory(dir, follow)
	if err != nil {
		return WALRun{}, err
	}
	i := history.Index(timeline)
	if i < 0 {
		return WALRun{}, nil
	}
	return readRun(ctx, dir, history, min(lsn, history[i].End)/size*size, size)
}

// findLastSegment returns the newest segment that was written to and its size. The size is 0 if there is none.
func findLastSegment(dir string) (_ wal.Segment, size uint64, _ error) {
	if _, err := os.ReadDir(filepath.Join(dir, "pg_wal")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return wal.Segment{}, 0, err
	}
	for _, segment := range slices.Backward(listSegments(dir)) {
		if size := usedSize(dir, segment); size != 0 {
			return segment, size, nil
		}
		if err := checkReadable(segmentPath(dir, segment)); err != nil {
			return wal.Segment{}, 0, err
		}
	}
	return wal.Segment{}, 0, nil
}

// checkReadable tells a recycled segment from one that the disk does not deliver.
func checkReadable(path string) error {
	file, err := fsx.Open(path)
	if err == nil {
		_, err = file.Read(make([]byte, longPageHeader))
		_ = file.Close() // it was only read
	}
	return onlyReadError(err)
}

// onlyReadError drops the errors that mark the end of the WAL.
func onlyReadError(err error) error {
	if errors.As(err, new(*fs.PathError)) && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// readRun verifies the records from the start of a segment on.
func readRun(ctx context.Context, dir string, history wal.History, start, size uint64) (run WALRun, _ error) {
	r := &walReader{dir: dir, history: history, segmentSize: size, position: start}
	defer r.close()
	err := r.skipToSegment(start / size)
	if err == nil {
		if r.position > start+longPageHeader { // a record of the previous segment ends here
			run.LSN = r.position
		}
		err = r.readUpTo(ctx, math.MaxUint64, func() { run.LSN = r.position })
	}
	if run.LSN > 0 {
		run.Timeline = history.TimelineAt(run.LSN - 1) // of the last byte
	}
	for segment := start / size; segment*size < run.LSN && r.openSegment(segment) == nil; segment++ {
		run.Files = append(run.Files, filepath.Join(dir, "pg_wal", filepath.Base(r.file.Name())))
	}
	return run, errors.Join(onlyReadError(err), ctx.Err())
}
