package restore

import (
	"slices"

	"pgha/internal/pg/pgbackrest"
)

// lastReached returns the last WAL file that a replay from a backup along a timeline reaches.
func (a *archive) lastReached(b pgbackrest.Backup, timeline uint32, size uint64) lastWAL {
	files := a.filesOn(timeline, size)
	var last lastWAL
	for number := segmentNumber(b.From, size); ; number++ {
		file, found := files[number]
		if !found {
			return last
		}
		last = lastWAL{file.Segment, a.Segments[file.Segment]}
	}
}

func (p recoveryPlan) lastReached() lastWAL {
	c := p.first()
	return c.source.lastReached(c.Backup, c.timeline, p.segmentSize)
}

// candidatesBeforeGap returns the newest backup that has its own WAL, for a replay that ends at the first missing file. If it is suspect,
// the older ones that get as far follow.
func (a *archive) candidatesBeforeGap(backups []pgbackrest.Backup, timeline uint32, size uint64) (out []candidate) {
	var reached pgbackrest.Segment
	for _, b := range slices.Backward(backups) {
		last := a.lastReached(b, timeline, size).file
		if segmentBefore(last, b.To) || len(out) > 0 && last != reached {
			continue
		}
		reached = last
		end := segmentNumber(last, size) * size
		out = append(out, candidate{b, history{timeline: last.Timeline}, end - min(end, size), a.Segments, a})
		if !b.IsSuspect() {
			break
		}
	}
	return out
}
