package selection

import (
	"cmp"
	"context"
	"slices"
	"time"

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
	Major int
	// MajorChanged is the time of the last major upgrade or its rollback.
	MajorChanged time.Time
	// Forks are the cluster's earlier restores, oldest first.
	Forks []Fork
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
			byName[name] = a
			out = append(out, a)
		}
		a.byRepo[repo.Number] = stored
		a.Archive = a.Union(stored)
		a.closed = a.closed || ended || s.Closed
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
		// A restore point falls back on its time: after a failover, only the next timeline may have the point's file.
		if err == nil || p.To.Point == "" {
			return err
		}
	}
	histories := []History{{Timeline: p.To.Timeline}}
	if p.To.Timeline == 0 { // the time decides
		forks := a.forksOfPeriod(s.Forks, last.At)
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
		found, err := a.candidatesOn(h, *p, at)
		if err != nil {
			return err
		}
		p.Candidates = append(p.Candidates, found...)
	}
	return nil
}
