package selection

import (
	"cmp"
	"math"
	"slices"
	"time"

	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/message"
	"pgha/internal/pg/pgbackrest"
)

// archive is the content of all repositories for one database version. A recovery reads WAL from any of them.
type archive struct {
	pgbackrest.Archive
	backups []pgbackrest.Backup // the oldest first
	byRepo  map[int]pgbackrest.Archive
	closed  bool // it no longer receives WAL
	// formerName is the name of the archive if the repository has a newer one.
	formerName string
}

// forksOfPeriod returns the restores that happened while the archive received WAL. Only they count, because timeline IDs begin again
// with each major version.
func (a *archive) forksOfPeriod(all []Fork, lastArchived time.Time) []Fork {
	return slices.DeleteFunc(slices.Clone(all), func(f Fork) bool {
		isEarlier := f.At.Before(a.backups[0].Start)
		isLater := a.closed && f.At.After(lastArchived)
		return isEarlier || isLater
	})
}

// candidatesOn returns the backups that reach the plan's target on one timeline. at is the target's time, or zero.
func (a *archive) candidatesOn(h History, p Plan, at time.Time) ([]Candidate, error) {
	h.Abandoned = h.Abandoned && !a.copiedLater()
	cov, err := a.coverageOf(h.Timeline, p.SegmentSize, p.AbandonedHint)
	if err != nil {
		return nil, err
	}
	backups, err := decideBaseBackups(p.To, cov.until(at))
	if err == nil {
		return a.candidates(backups, h, p.SegmentSize), nil
	}
	if mayEndAtGap := p.To.ArchiveEnd && !a.closed; mayEndAtGap {
		if found := a.candidatesBeforeGap(cov.backups, h.Timeline, p.SegmentSize); len(found) > 0 {
			return found, nil
		}
	}
	return nil, err
}

// candidates returns one candidate on the timeline for each backup.
func (a *archive) candidates(backups []pgbackrest.Backup, h History, size uint64) (out []Candidate) {
	lastFileStart := a.LastFileStart(h.Timeline, size)
	for _, b := range backups {
		out = append(out, a.candidate(b, h, lastFileStart, size))
	}
	return out
}

// candidate returns a backup as a candidate whose last WAL file begins at lastFileStart.
func (a *archive) candidate(b pgbackrest.Backup, h History, lastFileStart, size uint64) Candidate {
	walEnd := lastFileStart - min(lastFileStart, size) // the last complete record may end in the file before
	return Candidate{Backup: b, History: h, WALEnd: walEnd, Archived: a.Segments, source: a}
}

// copiedLater reports whether the file times stem from copying the repository, and so do not show when a timeline began. A backup
// ends only when its last WAL file is archived.
func (a *archive) copiedLater() bool {
	return slices.ContainsFunc(a.backups, func(b pgbackrest.Backup) bool { return a.Segments[b.To].Sub(b.Stop) > ArchiveDelay })
}

// coverageOf returns the backups and the missing WAL on the path to a timeline.
func (a *archive) coverageOf(timeline uint32, size uint64, advice string) (coverage, error) {
	path := a.PathTo(timeline)
	_, known := a.Forks[timeline]
	if !known { // without the history file PostgreSQL cannot get there from another timeline
		path = pgbackrest.TimelinePath{timeline: math.MaxUint64}
	}
	cov := coverage{backups: path.Backups(a.backups)}
	switch {
	case len(cov.backups) > 0: // the timeline is reachable; the other cases explain why not
	case !known && timeline > a.backups[0].To.Timeline:
		return cov, cluster.Errorf(cluster.CodeConflict,
			"the repository lacks the history file of timeline %d: choose an earlier time, or make a backup with pgha backup now --full", timeline)
	default:
		return cov, cluster.Errorf(cluster.CodeConflict, "no retained backup leads to that state. %s",
			cmp.Or(advice, "Choose another time; the oldest time is "+message.Time(RestorableFrom(a.backups[0]))))
	}
	cov.gaps = slices.DeleteFunc(path.Gaps(pgbackrest.FindGaps(a.Archive, a.backups, size), size),
		func(g pgbackrest.Gap) bool { return g.MissingHistory })
	if a.closed { // later commits went to another archive, or to none
		last := NewestWAL(a.Archive)
		cov.gaps = append(cov.gaps, pgbackrest.Gap{First: last.File, Last: wal.Segment{Log: math.MaxUint32}, After: last.At})
	}
	return cov, nil
}
