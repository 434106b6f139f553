package selection

import (
	"cmp"
	"slices"
	"time"

	"pgha/internal/base/wal"
	"pgha/internal/model/clocks"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
)

// Plan lists the candidates for a target, best first.
type Plan struct {
	Repository Repository
	To         target.Target
	PointTime  time.Time
	Candidates []Candidate
	// rivals are on timelines that were active at the target time according to another clock.
	rivals      []Candidate
	SegmentSize uint64
	clock       clocks.Verdict
	misdatedBy  time.Duration
	// HighestTimeline and Last, the newest WAL file, cover all repositories.
	HighestTimeline uint32
	Last            LastWAL
	// AbandonedHint explains how to restore an abandoned timeline instead of the latest state.
	AbandonedHint string
	Recorder
}

// First returns the best candidate. A plan that was returned without an error has one.
func (p Plan) First() Candidate { return p.Candidates[0] }

// Candidate is a backup with the timeline on which it reaches the target.
type Candidate struct {
	pgbackrest.Backup
	History
	// WALEnd is a position that a recovery to the end of the timeline must pass.
	WALEnd uint64
	// Archived has the times at which the WAL files were archived.
	Archived map[wal.Segment]time.Time
	source   *archive
}

// RestoreOptions returns pgBackRest's options. They omit the target: PostgreSQL gets it on its command line.
func (c Candidate) RestoreOptions() pgbackrest.RestoreOptions {
	return pgbackrest.RestoreOptions{
		Repo: c.Repo, Backup: c.Label, Timeline: c.Timeline, CurrentTimeline: c.Timeline == c.From.Timeline && c.Timeline == c.To.Timeline,
	}
}

// OnlyRepo returns the backup's repository, or 0 if the recovery may need WAL that only another one has.
func (c Candidate) OnlyRepo() int {
	own := c.source.byRepo[c.Repo].Segments
	for file := range c.Archived {
		if _, found := own[file]; !found && !SegmentBefore(file, c.From) {
			return 0
		}
	}
	return c.Repo
}

// sortCandidates keeps the order of timelines. Within one, the newest backup of the nearest repository comes first, and then the
// other unsuspected ones from new to old. Of those that may have damage, the oldest has the best chance. Known damage comes last.
func sortCandidates(all []Candidate, nearest int) {
	const (
		nearby = iota
		unsuspected
		suspect
		damaged
		unrestorable
	)
	var timelines []uint32
	for _, c := range all {
		timelines = append(timelines, c.Timeline)
	}
	var preferred string
	if i := slices.IndexFunc(all, func(c Candidate) bool { return c.Repo == nearest }); i >= 0 {
		preferred = all[i].Label
	}
	rank := func(c Candidate) int {
		switch {
		case c.Unrestorable:
			return unrestorable
		case c.Damaged:
			return damaged
		case c.Suspect != "":
			return suspect
		case c.Repo == nearest && c.Label == preferred:
			return nearby
		}
		return unsuspected
	}
	slices.SortStableFunc(all, func(a, b Candidate) int {
		byAge := CompareBackups(b.Backup, a.Backup)
		if rank(a) == suspect {
			byAge = -byAge
		}
		return cmp.Or(slices.Index(timelines, a.Timeline)-slices.Index(timelines, b.Timeline), rank(a)-rank(b), byAge)
	})
}
