package planner

import (
	"cmp"
	"context"
	"errors"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/heartbeat"
	"pgha/internal/ops/restore/points"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
)

// pendingWALTimeout bounds the wait for WAL that the primary has and the repository still lacks.
const pendingWALTimeout = 30 * time.Second

// Plan plans a recovery from the current repositories, or else from a former repository.
func (p *Planner) Plan(ctx context.Context, t target.Target) (plan selection.Plan, err error) {
	s := p.NewSelector(ctx)
	if t.Point != "" {
		point := points.Find(ctx, p.n, t.Point)
		s.PointTime, s.PointPosition = point.At, point.Position
	}
	s.Forks = p.sources.Restores.Forks()
	if periods := p.misdated.Cached(); periods != nil {
		s.MisdatedBy = periods.offsetAt(t.At)
	}
	current, offErr := p.Repository() // fails only if backups are off
	if offErr == nil {
		plan, err = p.planWithPendingWAL(ctx, s, current, t)
		if missing, ok := errors.AsType[selection.UnarchivedError](err); ok && p.archiveIfPresent(ctx, missing.File) {
			plan, err = p.planWithPendingWAL(ctx, s, current, t)
		}
		if err == nil && !isNewerThanPoint(plan) {
			return p.preferNewerBase(ctx, s, plan), nil
		}
	}
	s.Closed = true
	for _, e := range p.FormerRepositories() {
		former, formerErr := s.Plan(ctx, e, t)
		if formerErr == nil && !isNewerThanPoint(former) {
			return former, nil
		}
		if offErr != nil {
			err = cmp.Or(err, formerErr)
		}
	}
	if across, ok := p.planAcrossChange(ctx, s, t); ok {
		return across, nil
	}
	if offErr != nil && err != nil {
		return plan, cluster.Errorf(cluster.CodeConflict, "backups are off, and the former repository cannot restore %s: %v", t, err)
	}
	return plan, cmp.Or(err, offErr)
}

// planAcrossChange reaches a target between a change of the repository and the end of the first backup there.
func (p *Planner) planAcrossChange(ctx context.Context, s selection.Selector, t target.Target) (_ selection.Plan, ok bool) {
	if p.sources.Continued == nil {
		return selection.Plan{}, false
	}
	continued := p.sources.Continued()
	if continued == nil {
		return selection.Plan{}, false
	}
	plan, err := s.Plan(ctx, continued, t)
	return plan, err == nil && !isNewerThanPoint(plan)
}

// isNewerThanPoint reports whether the plan's best backup ended after the restore point that is its target. The selector keeps such
// backups as a last resort, but a former repository may have an older one.
func isNewerThanPoint(plan selection.Plan) bool {
	return !plan.PointTime.IsZero() && plan.PointTime.Before(plan.First().Stop)
}

// preferNewerBase returns the plan with the newest base backup. After a move to another site and back, the nodes' repositories
// have older backups but no WAL of the time in between.
func (p *Planner) preferNewerBase(ctx context.Context, s selection.Selector, plan selection.Plan) selection.Plan {
	w, at := p.n.World(), cmp.Or(plan.To.At, s.PointTime)
	precedesCurrentRepository := !at.IsZero() && w.Backups != nil && !at.After(w.Backups.Since)
	if !precedesCurrentRepository || !cluster.HasSites(w.Members) {
		return plan
	}
	s.Closed = true
	for _, e := range p.FormerRepositories() {
		other, err := s.Plan(ctx, e, plan.To)
		if err != nil {
			continue
		}
		if ended := other.First().Stop; ended.After(plan.First().Stop) && ended.Before(at) {
			other.HighestTimeline = max(other.HighestTimeline, plan.HighestTimeline)
			plan = other
		}
	}
	return plan
}

// planWithPendingWAL does not report WAL as missing while the primary can still archive it, for example after a switchover.
func (p *Planner) planWithPendingWAL(ctx context.Context, s selection.Selector, e selection.Repository, t target.Target,
) (selection.Plan, error) {
	for start := time.Now(); ; {
		plan, err := s.Plan(ctx, e, t)
		var gap selection.MissingWALError
		if !errors.As(err, &gap) {
			return plan, err
		}
		present, queued := p.primaryHasWAL(ctx, gap.First)
		if present && time.Since(start) < pendingWALTimeout && poll.Sleep(ctx, 2*time.Second) {
			continue
		}
		if queued {
			err = cluster.Errorf(cluster.CodeUnavailable,
				"the WAL file %s is not lost: the primary has yet to archive it. Repeat the command soon; for archiving errors see pgha status", gap.First)
		}
		return plan, err
	}
}

// archiveIfPresent archives the primary's current WAL if the primary has the file, and reports whether it did.
// A dry run needs this too, because it supplies the plan that the operator confirms.
func (p *Planner) archiveIfPresent(ctx context.Context, file wal.Segment) bool {
	present, _ := p.primaryHasWAL(ctx, file)
	return present && archivewal.On(ctx, p.n, p.n.World().View.Leader) == nil
}

// primaryHasWAL reports whether a WAL file is in the primary's pg_wal, and whether it waits for the archiver.
// Both are false if the primary does not answer.
func (p *Planner) primaryHasWAL(ctx context.Context, file wal.Segment) (present, queued bool) {
	ctx, cancel := context.WithTimeout(ctx, heartbeat.Timeout)
	defer cancel()
	member, err := p.n.Member(p.n.World().View.Leader)
	if err != nil {
		return false, false
	}
	conn, err := p.n.ConnectPostgres(ctx, member, "postgres")
	if err != nil {
		return false, false
	}
	defer func() { _ = conn.Close(ctx) }()
	_ = conn.QueryRow(ctx, `SELECT (pg_stat_file('pg_wal/' || $1, true)).size IS NOT NULL,
		(pg_stat_file('pg_wal/archive_status/' || $1 || '.ready', true)).size IS NOT NULL`, file.String()).Scan(&present, &queued)
	return present, queued
}

// ArchivedTimeline returns the timeline of the repository's latest state, or 0 if it has none.
func (p *Planner) ArchivedTimeline(ctx context.Context) uint32 {
	plan, err := p.Plan(ctx, target.Target{ArchiveEnd: true})
	if err != nil {
		return 0 // an earlier target may still be restorable
	}
	return plan.First().Timeline
}
