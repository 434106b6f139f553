package restore

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"pgha/cluster"
	"pgha/pgbackrest"
)

// Whoever has gone back has begun another history, and so has each attempt to bring a lost
// cluster back. All of them are in the store. What the cluster knew of them is lost with it:
// when their WAL was stored tells which one was in force at a time.

// history is the one that is followed of those in a store.
type history struct {
	timeline uint32 // 0: as far as PostgreSQL finds the way
	to       target // in it
	ended    time.Time
	left     bool   // for a newer one
	newest   uint32 // of all timelines
	// other says how to have the one that the newest state lacks; "": there is none.
	other string
}

// ofArchive are the backups of the major version that was in use at a time; zero: now.
func ofArchive(all []pgbackrest.Backup, at time.Time) []pgbackrest.Backup {
	archive := all[0].Archive
	for _, b := range all {
		if at.IsZero() || !at.Before(whole(b)) {
			archive = b.Archive
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(b pgbackrest.Backup) bool { return b.Archive != archive })
}

// decideHistory takes the one that was in force at the wished time, and the newest for the
// newest state.
func decideHistory(a pgbackrest.Archive, backups []pgbackrest.Backup, t target, size uint64) history {
	eras := a.Eras(backups, size)
	era := eras[len(eras)-1]
	h := history{newest: era.Timeline, to: t}
	if !t.at.IsZero() {
		era = a.EraAt(eras, t.at, size)
		h.left = era.Timeline != h.newest
		if h.left && !t.at.Before(era.Ended) {
			h.to = target{} // all of it: PostgreSQL gets to a time only if there is a later commit
		}
	}
	h.timeline, h.ended = era.Timeline, era.Ended
	if _, known := a.Forks[era.Timeline]; !known && era.Timeline > 1 {
		h.timeline = 0
	}
	for _, next := range slices.Backward(eras[1:]) {
		left := a.EraAt(eras, next.Begun.Add(-time.Second), size)
		_, goesOn := a.PathTo(next.Timeline)[left.Timeline] // as after a failover
		if t == (target{}) && left.Timeline != h.newest && (a.Forks[next.Timeline].Back || !goesOn) {
			h.other = fmt.Sprintf("It lacks the end of an earlier history, which was left at %s: for that one repeat with --to %q", told(next.Begun), told(left.Ended))
			break
		}
	}
	return h
}

// begin says with which backups the history can be followed, the best first.
func (h history) begin(a pgbackrest.Archive, backups []pgbackrest.Backup, size uint64) ([]pgbackrest.Backup, error) {
	path := a.PathTo(cmp.Or(h.timeline, h.newest))
	k := kept{backups: path.Backups(backups), forks: a.Forks}
	if len(k.backups) == 0 {
		return nil, cluster.Refusal(cluster.CodeConflict, "no backup that is left leads to that state. %s", cmp.Or(h.other, "Choose another time"))
	}
	for _, g := range pgbackrest.Gaps(a, backups, size) {
		if g.History && h.timeline == 0 || len(path.Gaps([]pgbackrest.Gap{g}, size)) > 0 {
			k.gaps = append(k.gaps, g)
		}
	}
	return decideBegin(h.to, k)
}
