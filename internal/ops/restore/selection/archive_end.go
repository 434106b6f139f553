package selection

import (
	"slices"

	"pgha/internal/base/wal"
	"pgha/internal/pg/pgbackrest"
)

// lastReached returns the last WAL file that a replay from a backup along a timeline reaches.
func (a *archive) lastReached(b pgbackrest.Backup, timeline uint32, size uint64) LastWAL {
	files := a.filesOn(timeline, size)
	var last LastWAL
	for number := b.From.Number(size); ; number++ {
		file, found := files[number]
		if !found {
			return last
		}
		last = LastWAL{file.Segment, a.Segments[file.Segment]}
	}
}

// LastReached returns the last WAL file that a replay from the first candidate reaches.
func (p Plan) LastReached() LastWAL {
	c := p.First()
	return c.source.lastReached(c.Backup, c.Timeline, p.SegmentSize)
}

// candidatesBeforeGap returns the newest backup that has its own WAL, for a replay that ends at the first missing file. If it is suspect,
// the older ones that get as far follow.
func (a *archive) candidatesBeforeGap(backups []pgbackrest.Backup, timeline uint32, size uint64) (out []Candidate) {
	var reached wal.Segment
	for _, b := range slices.Backward(backups) {
		last := a.lastReached(b, timeline, size).File
		lacksOwnWAL := SegmentBefore(last, b.To)
		endsElsewhere := len(out) > 0 && last != reached
		if lacksOwnWAL || endsElsewhere {
			continue
		}
		reached = last
		out = append(out, a.candidate(b, History{Timeline: last.Timeline}, last.Start(size), size))
		if !b.IsSuspect() {
			break
		}
	}
	return out
}
