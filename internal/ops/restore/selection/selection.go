package selection

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/internal/base/wal"
	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
)

// Selector chooses the backups and the timeline for every kind of restore.
type Selector struct {
	// SegmentSize is 0 if the backups must tell it.
	SegmentSize uint64
	// Major is the only version of PostgreSQL whose backups can be used; 0: any.
	Major        int
	MajorChanged time.Time
	Forks        []Fork
	// PointTime is when the target's restore point was created; zero: unknown.
	PointTime time.Time
	// PointPosition lies just before that restore point; unset: unknown.
	PointPosition target.Position
	// Clock judges this host's clock.
	Clock clocks.Verdict
	// MisdatedBy is how far the primary's clock is known to have been ahead at the target time.
	MisdatedBy time.Duration
	// Closed means that the repositories no longer receive WAL.
	Closed bool
	Config string // pgBackRest's configuration file, for advice
	// Evidence adds to that in the repositories.
	Evidence pgbackrest.Evidence
	Recorder Recorder
}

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
	// HighestTimeline covers all repositories.
	HighestTimeline uint32
	Last            LastWAL
	// AbandonedHint explains how to restore an abandoned timeline instead of the latest state.
	AbandonedHint string
	Recorder
}

// First returns the best candidate. A plan that was returned without an error has one.
func (p Plan) First() Candidate { return p.Candidates[0] }

// RestoreOptions returns pgBackRest's options. They omit the target: PostgreSQL gets it on its command line.
func (c Candidate) RestoreOptions() pgbackrest.RestoreOptions {
	return pgbackrest.RestoreOptions{
		Repo: c.Repo, Backup: c.Label, Timeline: c.Timeline, CurrentTimeline: c.Timeline == c.From.Timeline && c.Timeline == c.To.Timeline,
	}
}

// archive is the content of all repositories for one database version. A recovery reads WAL from any of them.
type archive struct {
	pgbackrest.Archive
	backups []pgbackrest.Backup // the oldest first
	byRepo  map[int]pgbackrest.Archive
	closed  bool
	// formerName is the name of the archive if the repository has a newer one.
	formerName string
}

// Plan lists the repositories and chooses the candidates for a target, or refuses it with the reason.
func (s Selector) Plan(ctx context.Context, e Repository, t target.Target) (Plan, error) {
	p := Plan{Repository: e, To: t, PointTime: s.PointTime, clock: s.Clock, misdatedBy: s.MisdatedBy, Recorder: s.Recorder}
	info, err := e.Info(ctx)
	if err != nil {
		return p, err
	}
	at := cmp.Or(t.At, s.PointTime)
	var otherMajor []pgbackrest.Backup
	info.Backups, otherMajor = SplitByMajor(info.Backups, s.Major)
	if name := t.Position.Archive; name != "" {
		info.Backups = slices.DeleteFunc(info.Backups, func(b pgbackrest.Backup) bool { return b.Archive != name })
		if len(info.Backups) == 0 {
			return p, cluster.Errorf(cluster.CodeBadRequest, "the repository has no usable backup in the archive %s: check the position", name)
		}
	}
	s.SegmentSize = cmp.Or(s.SegmentSize, pgbackrest.SegmentSize(info.Backups))
	p.SegmentSize = s.SegmentSize
	archives, unreadable := s.list(ctx, e, info, at)
	var refusal error
	for _, a := range archives {
		refusal = cmp.Or(refusal, s.addCandidates(&p, a, at))
	}
	if len(p.Candidates) == 0 {
		return p, cmp.Or(decideFormerMajor(otherMajor, at, s.Config), refusal, unreadable, errNoBackup())
	}
	sortCandidates(p.Candidates, info.Repos[0].Number)
	return p, nil
}

// list reads the archives that lead to a time. The error is that of the first unreadable repository.
func (s Selector) list(ctx context.Context, e Repository, info pgbackrest.Info, at time.Time) (out []*archive, unreadable error) {
	byName := map[string]*archive{}
	for _, repo := range info.Repos {
		backups := slices.DeleteFunc(slices.Clone(info.Backups), func(b pgbackrest.Backup) bool { return b.Repo != repo.Number })
		if repo.Problem != nil || len(backups) == 0 {
			unreadable = cmp.Or(unreadable, repo.Problem)
			continue
		}
		slices.SortStableFunc(backups, func(x, y pgbackrest.Backup) int { return archiveNumber(x) - archiveNumber(y) })
		name, ended := decideArchive(backups, at, s.MajorChanged)
		stored, err := e.Archive(ctx, repo.Number, name)
		if err != nil {
			unreadable = cmp.Or(unreadable, err)
			continue
		}
		backups = slices.Concat(s.Evidence, stored.Evidence).Mark(backups)
		a := byName[name]
		if a == nil {
			a = &archive{byRepo: map[int]pgbackrest.Archive{}}
			byName[name], out = a, append(out, a)
		}
		a.byRepo[repo.Number] = stored
		a.Archive, a.closed = a.Union(stored), a.closed || ended || s.Closed
		if name != backups[len(backups)-1].Archive {
			a.formerName = name
		}
		a.backups = append(a.backups, slices.DeleteFunc(backups, func(b pgbackrest.Backup) bool { return b.Archive != name })...)
		slices.SortStableFunc(a.backups, CompareBackups)
	}
	for _, a := range out {
		a.redateBackups()
	}
	return out, unreadable
}

// addCandidates adds the backups of an archive that reach the target. The error says why none does.
func (s Selector) addCandidates(p *Plan, a *archive, at time.Time) error {
	eras, last := a.TimelineSpans(a.backups, s.SegmentSize), NewestWAL(a.Archive)
	p.HighestTimeline = max(p.HighestTimeline, eras[len(eras)-1].Timeline)
	if last.At.After(p.Last.At) {
		p.Last = last
	}
	if p.To.IsLatest() {
		p.AbandonedHint = cmp.Or(p.AbandonedHint, describeAbandoned(a.Archive, eras, s.SegmentSize))
	}
	if position := cmp.Or(p.To.Position, s.PointPosition); position.IsSet() {
		backups, err := a.backupsFor(position, s.SegmentSize)
		p.Candidates = append(p.Candidates, a.candidates(backups, History{Timeline: position.Timeline}, s.SegmentSize)...)
		if err == nil || p.To.Point == "" { // after a failover, only the next timeline may have the point's file
			return err
		}
	}
	histories := []History{{Timeline: p.To.Timeline}}
	if p.To.Timeline == 0 {
		// Timeline numbers begin again with each major version, so only the restores of this archive's period count.
		forks := slices.DeleteFunc(slices.Clone(s.Forks), func(t Fork) bool {
			return t.At.Before(a.backups[0].Start) || a.closed && t.At.After(last.At)
		})
		histories = decideHistories(a.Archive, eras, forks, at, s.SegmentSize)
		if !p.To.At.IsZero() {
			s.addRivals(p, a, eras, forks)
		}
	}
	if len(histories) == 0 {
		return cluster.Errorf(cluster.CodeConflict, "the repository has no WAL of %s: see pgha status for the restorable times",
			message.Time(at))
	}
	for _, h := range histories {
		h.Abandoned = h.Abandoned && !a.copiedLater()
		k, err := a.coverageOf(h.Timeline, s.SegmentSize, p.AbandonedHint)
		if err != nil {
			return err
		}
		backups, err := decideBaseBackups(p.To, k.until(at))
		if err != nil && p.To.ArchiveEnd && !a.closed {
			if found := a.candidatesBeforeGap(k.backups, h.Timeline, s.SegmentSize); len(found) > 0 {
				p.Candidates = append(p.Candidates, found...)
				continue
			}
		}
		if err != nil {
			return err
		}
		p.Candidates = append(p.Candidates, a.candidates(backups, h, s.SegmentSize)...)
	}
	return nil
}

func (a *archive) candidates(backups []pgbackrest.Backup, h History, size uint64) (out []Candidate) {
	end := a.LastFileStart(h.Timeline, size)
	for _, b := range backups {
		// The last complete record may end in the file before.
		out = append(out, Candidate{b, h, end - min(end, size), a.Segments, a})
	}
	return out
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
	k := coverage{backups: path.Backups(a.backups)}
	switch {
	case len(k.backups) > 0:
	case !known && timeline > a.backups[0].To.Timeline:
		return k, cluster.Errorf(cluster.CodeConflict,
			"the repository lacks the history file of timeline %d: choose an earlier time, or make a backup with pgha backup now --full", timeline)
	default:
		return k, cluster.Errorf(cluster.CodeConflict, "no retained backup leads to that state. %s",
			cmp.Or(advice, "Choose another time; the oldest time is "+message.Time(RestorableFrom(a.backups[0]))))
	}
	k.gaps = slices.DeleteFunc(path.Gaps(pgbackrest.FindGaps(a.Archive, a.backups, size), size),
		func(g pgbackrest.Gap) bool { return g.MissingHistory })
	if a.closed { // later commits went to another archive, or to none
		last := NewestWAL(a.Archive)
		k.gaps = append(k.gaps, pgbackrest.Gap{First: last.File, Last: wal.Segment{Log: math.MaxUint32}, After: last.At})
	}
	return k, nil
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

// MajorOf returns a backup's PostgreSQL major version, or 0 if unknown.
func MajorOf(b pgbackrest.Backup) int {
	version, _, _ := strings.Cut(b.Archive, "-")
	major, _ := strconv.Atoi(version) // 0 on error
	return major
}

// archiveNumber returns the place of a backup's archive among those of its repository, which no clock affects.
func archiveNumber(b pgbackrest.Backup) int {
	_, text, _ := strings.Cut(b.Archive, "-")
	number, _ := strconv.Atoi(text) // 0 on error
	return number
}

// SplitByMajor separates the backups that a major version can read from the others.
func SplitByMajor(all []pgbackrest.Backup, major int) (usable, other []pgbackrest.Backup) {
	for _, b := range all {
		if version := MajorOf(b); version == 0 || major == 0 || version == major {
			usable = append(usable, b)
		} else {
			other = append(other, b)
		}
	}
	return usable, other
}

// decideFormerMajor returns a refusal that explains how to restore a time when the cluster ran another major version, or nil if
// no such backup reaches that time.
func decideFormerMajor(former []pgbackrest.Backup, at time.Time, config string) error {
	for _, b := range slices.Backward(former) {
		if !at.IsZero() && !at.Before(RestorableFrom(b)) {
			return cluster.Errorf(cluster.CodeConflict, "the cluster ran PostgreSQL %d then, whose data this version cannot read. On a host with postgresql-%d, as postgres, into an empty directory DIR: pgbackrest --config=%s --stanza=%s --repo=%d --set=%s --pg1-path=DIR --archive-mode=off --type=time --target='%s' restore",
				MajorOf(b), MajorOf(b), config, pgbackrest.Stanza, b.Repo, b.Label, at.UTC().Format("2006-01-02 15:04:05+00"))
		}
	}
	return nil
}

// decideArchive returns the archive that covers a time, or the latest state if at is zero. Each major upgrade or rollback starts
// a new archive, most recently at changed. ended reports whether the cluster has since left the archive.
func decideArchive(backups []pgbackrest.Backup, at, changed time.Time) (archive string, ended bool) {
	last := backups[len(backups)-1]
	base := last
	if !at.IsZero() {
		base = backups[0]
		for _, b := range backups {
			if !at.Before(RestorableFrom(b)) {
				base = b
			}
		}
	}
	return base.Archive, base.Archive != last.Archive || changed.After(last.Stop)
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
