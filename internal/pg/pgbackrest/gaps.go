package pgbackrest

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"pgha/internal/base/wal"
)

// Gap is a range of missing WAL. No earlier backup can be recovered past it.
type Gap struct {
	First, Last wal.Segment
	// After and Before are the archive times of the adjacent segments on the timeline, or zero.
	After, Before time.Time
	// MissingHistory means that the segments exist but their timeline's history file does not. Only a backup of that timeline can
	// use them.
	MissingHistory bool
}

// timelineRange holds the archived and the required segments of one timeline.
type timelineRange struct {
	files []uint64 // archived, sorted
	// If needed is set, restores require the segments from first to last.
	needed      bool
	first, last uint64
	// earliestFork is the first segment at which a restore can switch to a child timeline. It is valid if needed is set.
	earliestFork uint64
}

// require extends the required range.
func (r *timelineRange) require(first, earliestFork, last uint64) {
	if !r.needed {
		r.needed, r.first, r.earliestFork = true, first, earliestFork
	}
	r.first, r.earliestFork, r.last = min(r.first, first), min(r.earliestFork, earliestFork), max(r.last, last)
}

// FindGaps returns the WAL that is missing between the backups and the newest segment of each timeline reachable from them. A
// parent timeline must be complete up to the fork, so WAL that a lost primary had not archived is a gap until its successor
// archives it. pgBackRest detects none of these gaps.
func FindGaps(a Archive, backups []Backup, size uint64) []Gap {
	ranges := map[uint32]*timelineRange{}
	rangeOf := func(timeline uint32) *timelineRange {
		if ranges[timeline] == nil {
			ranges[timeline] = &timelineRange{}
		}
		return ranges[timeline]
	}
	for s := range a.Segments {
		r := rangeOf(s.Timeline)
		r.files = append(r.files, s.Number(size))
	}
	for timeline := range a.Forks {
		rangeOf(timeline)
	}
	for _, b := range backups {
		to := b.To.Number(size)
		rangeOf(b.From.Timeline).require(b.From.Number(size), to, to)
	}

	var gaps []Gap
	var oldest uint32 // the first timeline with a backup, or 0 until the loop has passed it
	// A timeline's number is higher than its parent's.
	order := slices.Sorted(maps.Keys(ranges))
	for _, timeline := range order {
		r := ranges[timeline]
		slices.Sort(r.files)
		fork, known := a.Forks[timeline]
		hasParent := known && fork.Parent < timeline
		if parent := ranges[fork.Parent]; hasParent && parent != nil && parent.needed {
			if forkSegment := fork.LSN / size; parent.earliestFork <= forkSegment {
				r.require(forkSegment, forkSegment, 0)
				parent.last = max(parent.last, forkSegment-min(forkSegment, 1))
			}
		}
		lacksHistory, followsBackup := !known && timeline > 1, oldest != 0
		if lacksHistory && followsBackup && len(r.files) > 0 {
			gaps = append(gaps, Gap{First: wal.SegmentAt(timeline, r.files[0], size),
				Last: wal.SegmentAt(timeline, r.files[len(r.files)-1], size), MissingHistory: true})
		}
		if r.needed && oldest == 0 {
			oldest = timeline
		}
	}
	for _, timeline := range order {
		r := ranges[timeline]
		if !r.needed {
			continue
		}
		addGap := func(first, last uint64) {
			g := Gap{First: wal.SegmentAt(timeline, first, size), Last: wal.SegmentAt(timeline, last, size)}
			if first > 0 {
				g.After = a.Segments[wal.SegmentAt(timeline, first-1, size)]
			}
			g.Before = a.Segments[wal.SegmentAt(timeline, last+1, size)]
			gaps = append(gaps, g)
		}
		next := r.first
		for _, n := range r.files {
			if n < next {
				continue
			}
			if n > next {
				addGap(next, n-1)
			}
			next = n + 1
		}
		if next <= r.last {
			addGap(next, r.last)
		}
	}
	slices.SortStableFunc(gaps, func(a, b Gap) int {
		return cmp.Or(cmp.Compare(a.First.Timeline, b.First.Timeline), cmp.Compare(a.First.Number(size), b.First.Number(size)))
	})
	return gaps
}
