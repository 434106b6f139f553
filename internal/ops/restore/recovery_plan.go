package restore

import (
	"cmp"
	"context"
	"errors"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgbackrest"
)

// pendingWALTimeout bounds the wait for WAL that the primary has and the repository still lacks.
const pendingWALTimeout = 30 * time.Second

// planRecovery plans a recovery from the current repositories, or else from a former repository.
func (p *Planner) planRecovery(ctx context.Context, t Target) (plan recoveryPlan, err error) {
	s := p.newSelector(ctx)
	if t.Point != "" {
		point := findPoint(ctx, p.n, t.Point)
		s.pointTime, s.pointPosition = point.At, point.Position
	}
	s.forks = p.sources.Restores.Forks()
	if periods := p.misdated.Cached(); periods != nil {
		s.misdatedBy = periods.offsetAt(t.At)
	}
	e, offErr := p.repository()
	if offErr == nil {
		plan, err = p.planWithPendingWAL(ctx, s, e, t)
		if missing, ok := errors.AsType[unarchivedError](err); ok && p.archiveIfPresent(ctx, missing.file) {
			plan, err = p.planWithPendingWAL(ctx, s, e, t)
		}
		// For a restore point the plan keeps newer backups as a last resort.
		if err == nil && (s.pointTime.IsZero() || !s.pointTime.Before(plan.first().Stop)) {
			return p.preferNewerBase(ctx, s, plan), nil
		}
	}
	s.closed = true
	for _, e := range p.formerRepositories() {
		former, formerErr := s.plan(ctx, e, t)
		if formerErr == nil && (s.pointTime.IsZero() || !s.pointTime.Before(former.first().Stop)) {
			return former, nil
		}
		if offErr != nil {
			err = cmp.Or(err, formerErr)
		}
	}
	if offErr != nil && err != nil {
		return plan, cluster.Errorf(cluster.CodeConflict, "%v, and the former repository cannot restore %s: %v", offErr, t, err)
	}
	return plan, cmp.Or(err, offErr)
}

// preferNewerBase returns the plan with the newest base backup. After a move to another site and back, the nodes' repositories
// have older backups but no WAL of the time in between.
func (p *Planner) preferNewerBase(ctx context.Context, s selector, plan recoveryPlan) recoveryPlan {
	w, at := p.n.World(), cmp.Or(plan.to.At, s.pointTime)
	if at.IsZero() || !cluster.HasSites(w.Members) || w.Backups == nil || at.After(w.Backups.Since) {
		return plan
	}
	s.closed = true
	for _, e := range p.formerRepositories() {
		other, err := s.plan(ctx, e, plan.to)
		if err == nil && other.first().Stop.After(plan.first().Stop) && at.After(other.first().Stop) {
			other.highestTimeline = max(other.highestTimeline, plan.highestTimeline)
			plan = other
		}
	}
	return plan
}

// planWithPendingWAL does not report WAL as missing while the primary can still archive it, for example after a switchover.
func (p *Planner) planWithPendingWAL(ctx context.Context, s selector, e Repository, t Target) (recoveryPlan, error) {
	for start := time.Now(); ; {
		plan, err := s.plan(ctx, e, t)
		var gap missingWALError
		if !errors.As(err, &gap) {
			return plan, err
		}
		present, queued := p.primaryHasWAL(ctx, gap.first)
		if present && time.Since(start) < pendingWALTimeout && poll.Sleep(ctx, 2*time.Second) {
			continue
		}
		if queued {
			err = cluster.Errorf(cluster.CodeUnavailable,
				"the WAL file %s is not lost: the primary has yet to archive it. Repeat the command soon; for archiving errors see pgha status", gap.first)
		}
		return plan, err
	}
}

// archiveIfPresent archives the primary's current WAL if the primary has the file, and reports whether it did.
// A dry run needs this too, because it supplies the plan that the operator confirms.
func (p *Planner) archiveIfPresent(ctx context.Context, file pgbackrest.Segment) bool {
	present, _ := p.primaryHasWAL(ctx, file)
	return present && archiveWALOn(ctx, p.n, p.n.World().View.Leader) == nil
}

// primaryHasWAL reports whether a WAL file is in the primary's pg_wal, and whether it waits for the archiver.
// Both are false if the primary does not answer.
func (p *Planner) primaryHasWAL(ctx context.Context, file pgbackrest.Segment) (present, queued bool) {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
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

// archivedTimeline returns the timeline of the repository's latest state, or 0 if it has none.
func (p *Planner) archivedTimeline(ctx context.Context) uint32 {
	plan, err := p.planRecovery(ctx, Target{ArchiveEnd: true})
	if err != nil {
		return 0 // an earlier target may still be restorable
	}
	return plan.first().timeline
}
