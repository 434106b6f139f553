package locate

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"pgha/internal/base/pgdata"
)

const (
	// maxFailures ends a search. More unreadable files suggest that the repository has failed, and each attempt may wait for a timeout.
	maxFailures = 3
	// maxEnclosed limits the files between two possible stops that are all read.
	maxEnclosed = 200
	// resolution bounds the memory: of transactions this close together, on one side of the target, the inner ones are not kept.
	resolution = time.Millisecond
)

// File is an archived WAL segment.
type File struct {
	Number   uint64    // its position, counted in segments
	Archived time.Time // by the storage's clock
}

// Search finds a time in the WAL of one timeline and its ancestors. It reads the files that were archived around that time and bisects
// from there, so it usually reads three or four files, however long the WAL is.
type Search struct {
	Target time.Time
	// Files are ordered by position. More may be appended between calls of Run.
	Files []File
	// Read visits the transaction ends of a file.
	Read func(number uint64, visit func(pgdata.TransactionEnd)) error

	read     map[int][]stamp // by index in Files
	failures map[int]error
}

// Run reads the files that it needs and decides.
func (s *Search) Run() Result {
	if s.read == nil {
		s.read, s.failures = map[int][]stamp{}, map[int]error{}
	}
	s.readFiles(s.archivedAroundTarget())
	all := s.stamps()
	for s.readFiles(s.undecidedFiles(all)) || s.readFiles(s.surroundingFiles(all)) || s.readFiles(s.enclosedFiles(all)) {
		all = s.stamps()
	}
	out := decideStop(all, s.Target)
	for _, i := range slices.Sorted(maps.Keys(s.failures)) {
		out.Unreadable = cmp.Or(out.Unreadable, s.failures[i])
	}
	return out
}

// archivedAroundTarget returns the files that were being written at the target, by their own times. Those can have steps too.
func (s *Search) archivedAroundTarget() (out []int) {
	times := make(offsets, len(s.Files))
	for i, f := range s.Files {
		times[i] = f.Archived.UnixMicro() - s.Target.UnixMicro()
	}
	for _, k := range times.boundaries() {
		out = append(out, k-1, k)
	}
	return out
}

// readFiles reads those of the files that exist and are unread, and reports whether there was one.
func (s *Search) readFiles(indexes []int) (progress bool) {
	slices.Sort(indexes)
	for _, i := range indexes {
		if s.isUnread(i) && len(s.failures) < maxFailures {
			s.readFile(i)
			progress = true
		}
	}
	return progress
}

func (s *Search) isUnread(i int) bool {
	_, done := s.read[i]
	return !done && i >= 0 && i < len(s.Files)
}

func (s *Search) readFile(i int) {
	var all []stamp
	isClose := func(a, b time.Time) bool {
		return a.Sub(b).Abs() < resolution && a.After(s.Target) == b.After(s.Target)
	}
	err := s.Read(s.Files[i].Number, func(end pgdata.TransactionEnd) {
		if n := len(all); n >= 2 && isClose(all[n-2].Time, end.Time) && isClose(all[n-1].Time, end.Time) {
			end.Abort = end.Abort && all[n-1].Abort
			all = all[:n-1]
		}
		all = append(all, stamp{TransactionEnd: end, file: i, archived: s.Files[i].Archived})
	})
	s.read[i] = all
	if err != nil {
		s.failures[i] = err
	}
}

// stamps returns all that was read, in order.
func (s *Search) stamps() (all []stamp) {
	hole, previous := false, -1
	for _, i := range slices.Sorted(maps.Keys(s.read)) {
		followsUnreadFile := i != previous+1
		followsMissingFile := i > 0 && s.Files[i].Number != s.Files[i-1].Number+1
		hole = hole || followsUnreadFile || followsMissingFile
		for _, st := range s.read[i] {
			st.afterHole, hole = hole, false
			all = append(all, st)
		}
		hole, previous = hole || s.failures[i] != nil, i
	}
	return all
}

// filesAt returns the files of the stamps on both sides of a boundary. At the ends, the index is out of range.
func (s *Search) filesAt(all []stamp, k int) (before, after int) {
	before, after = -1, len(s.Files)
	if k > 0 {
		before = all[k-1].file
	}
	if k < len(all) {
		after = all[k].file
	}
	return before, after
}

// undecidedFiles returns one file of each unread range in which the times pass the target or go back.
func (s *Search) undecidedFiles(all []stamp) (out []int) {
	o := offsetsOf(all, s.Target)
	found := o.boundaries()
	for k := range len(all) + 1 {
		if !o.stepsBack(k) && !slices.Contains(found, k) {
			continue
		}
		var unread []int
		for i, after := s.filesAt(all, k); i < after; i++ {
			if s.isUnread(i) {
				unread = append(unread, i)
			}
		}
		// At the ends the target is usually near, so the distance grows from 1.
		switch n, stride := len(unread), 1<<min(max(len(s.read)-4, 0), 30); {
		case n == 0: // the whole range is read
		case k == 0:
			out = append(out, unread[max(n-stride, n/2)])
		case k == len(all):
			out = append(out, unread[min(stride-1, n/2)])
		default:
			out = append(out, unread[n/2])
		}
	}
	return out
}

// surroundingFiles returns the neighbours of each possible stop. If the clock does not run normally there, or the file's time does not
// confirm it, files at doubling distances are added in order to find the other end of a wrong period.
func (s *Search) surroundingFiles(all []stamp) (out []int) {
	o := offsetsOf(all, s.Target)
	for _, k := range o.boundaries() {
		before, after := s.filesAt(all, k)
		out = append(out, before-1, after+1)
		isConfirmed := o.isSteady(k) && !slices.ContainsFunc(s.read[after], stamp.isPostdated) &&
			all[k].archived.Sub(all[k].Time) <= MaxPause
		endsNearTarget := k == len(all) && o.advance(k) <= pause
		if isConfirmed || endsNearTarget {
			continue
		}
		out = append(out, 0, len(s.Files)-1)
		for distance := 2; distance < len(s.Files); distance *= 2 {
			out = append(out, before-distance, after+distance)
		}
	}
	return out
}

// enclosedFiles returns the files between the possible stops of an ambiguous time. The clock may have been right in between.
func (s *Search) enclosedFiles(all []stamp) (out []int) {
	found := offsetsOf(all, s.Target).boundaries()
	first, _ := s.filesAt(all, found[0])
	_, last := s.filesAt(all, found[len(found)-1])
	if last-first > maxEnclosed || len(decideStop(all, s.Target).Stops) == 1 {
		return nil
	}
	for i := first; i < last; i++ {
		out = append(out, i)
	}
	return out
}
