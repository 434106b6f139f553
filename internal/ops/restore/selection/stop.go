package selection

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/locate"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
)

// A restore to a time reads the WAL around that time, and gives PostgreSQL a position. Package locate has the rules.

// maxLateFiles limits how many files are looked for that were archived after the listing.
const maxLateFiles = 8

var errEndOfWAL = errors.New("the WAL ends")

// archivedWAL reads the WAL that leads to a candidate's timeline, one file at a time.
type archivedWAL struct {
	repository Repository
	from       Candidate
	// DataDir has a pg_control of the same database, and holds the fetched file.
	dataDir string
	size    uint64
	files   WALFiles
	fetched wal.Segment
	// oldest is the first backup that leads to the timeline.
	oldest pgbackrest.Backup
}

// OpenWAL returns a reader of the WAL that leads to a candidate's timeline. It fetches the files into dataDir.
func (p Plan) OpenWAL(c Candidate, dataDir string) *archivedWAL {
	w := &archivedWAL{repository: p.Repository, from: c, dataDir: dataDir, size: p.SegmentSize, oldest: c.Backup}
	w.files = c.source.filesOn(c.Timeline, w.size)
	for _, other := range slices.Concat(p.Candidates, p.rivals) {
		if other.source == c.source && other.Timeline == c.Timeline && other.StopLSN < w.oldest.StopLSN {
			w.oldest = other.Backup
		}
	}
	return w
}

// Path has a prefix that backups and rewinds skip, in case a crash leaves the file behind.
func (w *archivedWAL) Path() string { return filepath.Join(w.dataDir, "pgsql_tmp.wal") }

func (w *archivedWAL) close() { _ = fsx.RemoveAll(w.Path()) } // a leftover is harmless

func (w *archivedWAL) fetch(ctx context.Context, repo int, file wal.Segment) error {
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
func (w *archivedWAL) read(ctx context.Context, number uint64, visit func(pgdata.TransactionEnd)) error {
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
	if _, listed := w.files[number]; err == nil || listed && errors.Is(err, errEndOfWAL) {
		return nil
	}
	return fmt.Errorf("read the WAL at %s: %w", wal.FormatLSN(number*w.size), err)
}

// addLateFile reports whether a file has reached the repository since the listing.
func (w *archivedWAL) addLateFile(ctx context.Context, number uint64) bool {
	file := wal.SegmentAt(w.from.Timeline, number, w.size)
	if w.fetch(ctx, w.from.Repo, file) != nil {
		return false
	}
	w.files[number] = WALFile{Segment: file}
	return true
}

// locate finds a time in the WAL.
func (w *archivedWAL) locate(ctx context.Context, at, now time.Time) locate.Result {
	defer w.close()
	search := locate.Search{Target: at}
	search.Read = func(number uint64, visit func(pgdata.TransactionEnd)) error { return w.read(ctx, number, visit) }
	next := w.oldest.From.Number(w.size)
	for _, number := range slices.Sorted(maps.Keys(w.files)) {
		if number < next {
			continue
		}
		archived := w.from.Archived[w.files[number].Segment]
		if archived.After(now) && now.After(at) { // the storage shares the fast clock
			archived = now
		}
		search.Files, next = append(search.Files, locate.File{Number: number, Archived: archived}), number+1
	}
	found := search.Run()
	for limit := next + maxLateFiles; next < limit && found.Unreadable == nil && found.Stops[len(found.Stops)-1].Next.IsZero(); next++ {
		if !w.addLateFile(ctx, next) {
			break
		}
		search.Files = append(search.Files, locate.File{Number: next, Archived: now})
		found = search.Run()
	}
	return found
}

// LastEndBefore returns the position just after the last transaction that ends before lsn, or else the end of the backup.
func (w *archivedWAL) LastEndBefore(ctx context.Context, lsn uint64) (position uint64, err error) {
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

// offer is a position that a refusal proposes instead of a time.
type offer struct {
	locate.Stop
	to target.Position
}

// offers returns the stops that a backup reaches.
func (w *archivedWAL) offers(stops []locate.Stop) (out []offer) {
	for _, s := range stops {
		if s.Position < w.oldest.StopLSN {
			s = locate.Stop{Position: w.oldest.StopLSN}
		}
		out = append(out, offer{s, target.Position{LSN: s.Position, Timeline: w.from.Timeline, Archive: w.from.source.formerName}})
	}
	return slices.Compact(out)
}

// refuseClock is the refusal of a time that does not identify one state.
// The offer whose last commit is nearest to what the primary's clock showed comes first.
func (p Plan) refuseClock(offers []offer) error {
	shown := p.To.At.Add(p.misdatedBy)
	offers = slices.SortedStableFunc(slices.Values(offers), func(a, b offer) int {
		return cmp.Compare(shown.Sub(a.Last).Abs(), shown.Sub(b.Last).Abs())
	})
	var text strings.Builder
	for _, o := range offers {
		place := "at the end of the oldest backup"
		if !o.Last.IsZero() {
			place = "after the commit dated " + message.Time(o.Last)
		}
		if !o.Next.IsZero() {
			place += ", before the commit dated " + message.Time(o.Next)
		}
		fmt.Fprintf(&text, "\n  --to %s  (%s)", o.to, place)
	}
	return cluster.Errorf(cluster.CodeConflict,
		"a clock was wrong or was stepped, so %s does not identify one state. Repeat the command with one of these positions:%s\n"+
			"Check the data on a copy first", p.To, text.String())
}

// LaterBackupError means that a backup ends after the target, although it is dated before it.
type LaterBackupError struct {
	error
	Target uint64
}

// Unwrap returns the refusal for the operator.
func (e LaterBackupError) Unwrap() error { return e.error }

// FindStop returns the one place of the plan's time on a candidate's timeline, or refuses the time.
func (p Plan) FindStop(ctx context.Context, c Candidate, dataDir string) (locate.Result, error) {
	now := p.clock.Correct(time.Now())
	w := p.OpenWAL(c, dataDir)
	found := w.locate(ctx, p.To.At, now)
	if p.misdatedBy != 0 { // the operator may have read the time from either clock
		for _, stop := range w.locate(ctx, p.To.At.Add(p.misdatedBy), now).Stops {
			if !slices.Contains(found.Stops, stop) {
				found.Stops = append(found.Stops, stop)
			}
		}
	}
	offers, ambiguous := w.offers(found.Stops), len(found.Stops) > 1
	others := p.rivals
	if ambiguous {
		others = slices.Concat(p.Candidates, others)
	}
	seen := map[uint32]bool{c.Timeline: true}
	for _, other := range others {
		if seen[other.Timeline] {
			continue
		}
		seen[other.Timeline] = true
		rival := p.OpenWAL(other, dataDir)
		for _, o := range rival.offers(rival.locate(ctx, p.To.At, now).Stops) {
			if !slices.ContainsFunc(offers, func(known offer) bool { return known.Stop == o.Stop }) {
				offers, ambiguous = append(offers, o), true
			}
		}
	}
	switch position := found.Stops[0].Position; {
	case ctx.Err() != nil:
		return found, context.Cause(ctx)
	case ambiguous, !found.Floor && position < w.oldest.StopLSN:
		return found, p.refuseClock(offers)
	case !found.Floor && position < c.StopLSN:
		return found, LaterBackupError{p.refuseClock(offers), position}
	}
	return found, nil
}
