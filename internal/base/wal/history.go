package wal

import "slices"

// History lists the timelines that a recovery passes: the ancestors of a timeline, oldest first, and then the timeline itself.
// [ParseHistory] never returns an empty one. Nodes send histories to each other as JSON.
type History []Timeline

// Timeline is one entry of a [History].
type Timeline struct {
	ID uint32 `json:"id"`
	// End is the position at which the history leaves this timeline. It is [math.MaxUint64] for the newest one.
	End uint64 `json:"end"`
}

// Newest returns the ID of the timeline to which the history leads.
func (h History) Newest() uint32 { return h[len(h)-1].ID }

// Index returns the number of a timeline's entry, or -1 if the history does not pass that timeline.
func (h History) Index(id uint32) int {
	return slices.IndexFunc(h, func(timeline Timeline) bool { return timeline.ID == id })
}

// Begin returns the position at which the history enters its entry number i.
func (h History) Begin(i int) uint64 {
	if i == 0 {
		return 0
	}
	return h[i-1].End
}

// TimelineAt returns the ID of the newest timeline that begins at or before a position.
func (h History) TimelineAt(lsn uint64) (id uint32) {
	for i, timeline := range h {
		if h.Begin(i) <= lsn {
			id = timeline.ID
		}
	}
	return id
}

// Includes reports whether a timeline's WAL up to lsn belongs to the history. A timeline before the first entry counts as an ancestor,
// because PostgreSQL also runs without the history file that would name it.
func (h History) Includes(id uint32, lsn uint64) bool {
	i := h.Index(max(id, h[0].ID))
	return i >= 0 && lsn <= h[i].End
}

// FindFork returns the position up to which two histories have the same WAL, or 0 if they share no timeline.
func FindFork(a, b History) (fork uint64) {
	for i := range min(len(a), len(b)) {
		if a[i].ID != b[i].ID {
			break
		}
		fork = min(a[i].End, b[i].End)
		if a[i].End != b[i].End { // later timelines may have equal IDs, but other WAL
			break
		}
	}
	return fork
}
