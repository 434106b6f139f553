package pgbackrest

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Gap is WAL that is missing: from a backup before it nobody gets beyond it.
type Gap struct {
	First, Last Segment
	// After and Before are when the files beside it on its timeline were stored; zero
	// where there are none.
	After, Before time.Time
	// History says that the files are there, and the history of their timeline is not:
	// only a backup of that timeline leads to them.
	History bool
}

// line is a timeline, with what is needed of it.
type line struct {
	files []uint64 // that are stored, in order
	// Restores begin at first, and have to get to last.
	needed      bool
	first, last uint64
	// reached is from where on it can be left for another timeline; see needed.
	reached uint64
}

// need widens what is needed of a timeline.
func (l *line) need(first, reached, last uint64) {
	if !l.needed {
		l.needed, l.first, l.reached = true, first, reached
	}
	l.first, l.reached, l.last = min(l.first, first), min(l.reached, reached), max(l.last, last)
}

// Gaps finds the WAL that is missing between the backups of an archive and the newest
// file on each timeline that they lead to. Where a timeline has left another one, the
// other has to be whole up to there: what a primary had not archived when it was lost is
// a gap, until its successor has archived it. pgBackRest does not miss any of it.
func Gaps(a Archive, backups []Backup, size uint64) []Gap {
	lines := map[uint32]*line{}
	at := func(timeline uint32) *line {
		if lines[timeline] == nil {
			lines[timeline] = &line{}
		}
		return lines[timeline]
	}
	for s := range a.Segments {
		l := at(s.Timeline)
		l.files = append(l.files, s.number(size))
	}
	for timeline := range a.Forks {
		at(timeline)
	}
	for _, b := range backups {
		to := b.To.number(size)
		at(b.From.Timeline).need(b.From.number(size), to, to)
	}

	var gaps []Gap
	var oldest uint32 // timeline with a backup
	// A timeline has a higher number than the one that it has left.
	order := slices.Sorted(maps.Keys(lines))
	for _, timeline := range order {
		l := lines[timeline]
		slices.Sort(l.files)
		fork, known := a.Forks[timeline]
		if parent := lines[fork.Parent]; known && parent != nil && parent.needed && fork.Parent < timeline {
			if left := fork.At / size; parent.reached <= left {
				l.need(left, left, 0)
				parent.last = max(parent.last, left-min(left, 1))
			}
		}
		if !known && timeline > 1 && oldest != 0 && len(l.files) > 0 {
			gaps = append(gaps, Gap{First: segment(timeline, l.files[0], size), Last: segment(timeline, l.files[len(l.files)-1], size), History: true})
		}
		if l.needed && oldest == 0 {
			oldest = timeline
		}
	}
	for _, timeline := range order {
		l := lines[timeline]
		if !l.needed {
			continue
		}
		miss := func(first, last uint64) {
			g := Gap{First: segment(timeline, first, size), Last: segment(timeline, last, size)}
			if first > 0 {
				g.After = a.Segments[segment(timeline, first-1, size)]
			}
			g.Before = a.Segments[segment(timeline, last+1, size)]
			gaps = append(gaps, g)
		}
		next := l.first
		for _, n := range l.files {
			if n < next {
				continue
			}
			if n > next {
				miss(next, n-1)
			}
			next = n + 1
		}
		if next <= l.last {
			miss(next, l.last)
		}
	}
	slices.SortStableFunc(gaps, func(a, b Gap) int {
		return cmp.Or(cmp.Compare(a.First.Timeline, b.First.Timeline), cmp.Compare(a.First.number(size), b.First.number(size)))
	})
	return gaps
}
