package selection

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/wal"
	"pgha/internal/ops/restore/locate"
	"pgha/internal/ops/restore/message"
	"pgha/internal/pg/pgbackrest"
)

// maxLateFiles limits how many files are looked for that were archived after the listing.
const maxLateFiles = 8

var errEndOfWAL = errors.New("the WAL ends")

// WALReader reads the WAL that leads to a candidate's timeline, one file at a time.
type WALReader struct {
	repository Repository
	from       Candidate
	// dataDir has a pg_control of the same database, and holds the fetched file.
	dataDir string
	size    uint64
	files   WALFiles
	fetched wal.Segment
	// oldest is the first backup that leads to the timeline.
	oldest pgbackrest.Backup
}

// OpenWAL returns a reader of the WAL that leads to a candidate's timeline. It fetches the files into dataDir.
func (p Plan) OpenWAL(c Candidate, dataDir string) *WALReader {
	w := &WALReader{repository: p.Repository, from: c, dataDir: dataDir, size: p.SegmentSize, oldest: c.Backup}
	w.files = c.source.filesOn(c.Timeline, w.size)
	for _, other := range slices.Concat(p.Candidates, p.rivals) {
		if other.source == c.source && other.Timeline == c.Timeline && other.StopLSN < w.oldest.StopLSN {
			w.oldest = other.Backup
		}
	}
	return w
}

// Path is where the fetched file lies. Its name has a prefix that backups and rewinds skip, in case a crash leaves the file behind.
func (w *WALReader) Path() string { return filepath.Join(w.dataDir, "pgsql_tmp.wal") }

func (w *WALReader) close() { _ = fsx.RemoveAll(w.Path()) } // a leftover is harmless

func (w *WALReader) fetch(ctx context.Context, repo int, file wal.Segment) error {
	if w.fetched == file {
		return nil
	}
	w.close()
	w.fetched = wal.Segment{}
	err := w.repository.GetFor(ctx, w.dataDir, repo, file.String(), w.Path())
	if err == nil {
		w.fetched = file
	}
	return err
}

// read visits the transaction ends of a file.
func (w *WALReader) read(ctx context.Context, number uint64, visit func(pgdata.TransactionEnd)) error {
	err := pgdata.ReadTransactionEnds(number, w.size, func(next uint64) (*os.File, error) {
		if _, listed := w.files[next]; !listed && !w.addLateFile(ctx, next) {
			return nil, errEndOfWAL
		}
		file := w.files[next].Segment
		if err := w.fetch(ctx, w.from.Repo, file); err != nil && w.fetch(ctx, pgbackrest.AnyRepo, file) != nil {
			return nil, message.AsRefusal(err)
		}
		return fsx.Open(w.Path())
	}, visit)
	_, isListed := w.files[number]
	lacksOnlyNextFile := isListed && errors.Is(err, errEndOfWAL) // its last record continues there
	if err == nil || lacksOnlyNextFile {
		return nil
	}
	return fmt.Errorf("read the WAL at %s: %w", wal.FormatLSN(number*w.size), err)
}

// addLateFile reports whether a file has reached the repository since the listing.
func (w *WALReader) addLateFile(ctx context.Context, number uint64) bool {
	file := wal.SegmentAt(w.from.Timeline, number, w.size)
	if w.fetch(ctx, w.from.Repo, file) != nil {
		return false
	}
	w.files[number] = WALFile{Segment: file}
	return true
}

// locate finds a time in the WAL.
func (w *WALReader) locate(ctx context.Context, at, now time.Time) locate.Result {
	defer w.close()
	search := locate.Search{Target: at}
	search.Read = func(number uint64, visit func(pgdata.TransactionEnd)) error { return w.read(ctx, number, visit) }
	next := w.oldest.From.Number(w.size)
	for _, number := range slices.Sorted(maps.Keys(w.files)) {
		if number < next {
			continue
		}
		archived := w.from.Archived[w.files[number].Segment]
		if archived.After(now) && now.After(at) { // a file time in the future stems from a fast clock
			archived = now
		}
		search.Files = append(search.Files, locate.File{Number: number, Archived: archived})
		next = number + 1
	}
	found := search.Run()
	for limit := next + maxLateFiles; next < limit; next++ {
		needsMoreWAL := found.Unreadable == nil && found.Stops[len(found.Stops)-1].Next.IsZero() // no commit follows the stop
		if !needsMoreWAL || !w.addLateFile(ctx, next) {
			break
		}
		search.Files = append(search.Files, locate.File{Number: next, Archived: now})
		found = search.Run()
	}
	return found
}

// LastEndBefore returns the position just after the last transaction that ends before lsn, or else the end of the backup.
func (w *WALReader) LastEndBefore(ctx context.Context, lsn uint64) (position uint64, err error) {
	defer w.close()
	for number := (lsn - 1) / w.size; position == 0 && err == nil && number >= w.from.To.Number(w.size); number-- {
		err = w.read(ctx, number, func(end pgdata.TransactionEnd) {
			if end.LSN < lsn {
				position = end.LSN + 1
			}
		})
	}
	return max(position, w.from.StopLSN), err
}
