package pgdata

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"

	"pgha/internal/base/fsx"
)

// The functions in this file read only pg_wal, so they work on a data directory that has lost everything else.

// WALRemains is a run of WAL in a data directory. It is zero if there is none.
type WALRemains struct {
	// Timeline and LSN are the end of the last complete record.
	Timeline int
	LSN      uint64
	// Files are the paths of the segments, in order. The last one may be unfinished.
	Files []string
}

// LastWAL returns the end of the newest WAL in dir, even if a gap precedes it. An error means that the end is unknown.
func LastWAL(ctx context.Context, dir string) (WALRemains, error) {
	path, size, err := findLastSegment(dir)
	if err != nil || path == "" {
		return WALRemains{}, err
	}
	var timeline int
	var high, low uint64
	if _, err := fmt.Sscanf(filepath.Base(path), "%8X%8X%8X", &timeline, &high, &low); err != nil {
		return WALRemains{}, fmt.Errorf("%s is no WAL file: %w", path, err)
	}
	start := high<<32 + low*size
	history, err := readHistory(dir, timeline)
	if err != nil {
		return WALRemains{}, err
	}
	last, err := readRun(ctx, dir, history, start, size)
	if last.LSN == 0 { // the file has only a part of a record
		last = WALRemains{Timeline: timeline, LSN: start}
	}
	return last, err
}

// WALAfter returns the WAL in dir that continues an archive without a gap, along the history of the timeline follow. The archive ends
// with a file of a timeline at lsn. After an error, the result is the WAL that could be read.
func WALAfter(ctx context.Context, dir string, timeline int, lsn uint64, follow int) (WALRemains, error) {
	path, size, err := findLastSegment(dir)
	if err != nil || path == "" {
		return WALRemains{}, err
	}
	history, err := readHistory(dir, follow)
	if err != nil {
		return WALRemains{}, err
	}
	i := slices.IndexFunc(history, func(span timelineSpan) bool { return span.id == timeline })
	if i < 0 {
		return WALRemains{}, nil
	}
	return readRun(ctx, dir, history, min(lsn, history[i].end)/size*size, size)
}

// findLastSegment returns the newest segment that was written to and its size, or "".
func findLastSegment(dir string) (path string, size uint64, err error) {
	if _, err := os.ReadDir(filepath.Join(dir, "pg_wal")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", 0, err
	}
	for _, path := range slices.Backward(slices.Sorted(maps.Keys(segments(dir)))) {
		if size := usedSize(path); size != 0 {
			return path, size, nil
		}
		if err := checkReadable(path); err != nil {
			return "", 0, err
		}
	}
	return "", 0, nil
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
func readRun(ctx context.Context, dir string, history timelineHistory, start, size uint64) (run WALRemains, _ error) {
	r := &walReader{dir: dir, history: history, segmentSize: size, position: start}
	defer r.close()
	err := r.skipToSegment(start / size)
	if err == nil {
		if r.position > start+longPageHeader { // a record of the previous segment ends here
			run.LSN = r.position
		}
		err = r.readUpTo(ctx, math.MaxUint64, func() { run.LSN = r.position })
	}
	for _, span := range history {
		if span.begin < run.LSN {
			run.Timeline = span.id
		}
	}
	for segment := start / size; segment*size < run.LSN && r.openSegment(segment) == nil; segment++ {
		run.Files = append(run.Files, filepath.Join(dir, "pg_wal", filepath.Base(r.file.Name())))
	}
	return run, errors.Join(onlyReadError(err), ctx.Err())
}
