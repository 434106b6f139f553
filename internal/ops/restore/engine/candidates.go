package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
)

// TryCandidates calls try until a candidate succeeds. It returns a description of the damaged backups before that one.
func (r *Recovery) TryCandidates(ctx context.Context, plan selection.Plan, try func(c selection.Candidate, last bool) error,
) (string, error) {
	var skipped string
	var firstDamage error
	for remaining := slices.Clone(plan.Candidates); ; {
		c := remaining[0]
		err := try(c, len(remaining) == 1)
		plan.Record(ctx, findEvidence(c, err, r.readLogTail(), plan.SegmentSize)...)
		if err == nil || ctx.Err() != nil {
			return skipped, err
		}
		remaining = slices.DeleteFunc(remaining[1:], func(next selection.Candidate) bool { return !isWorthTrying(next, c, plan.To, err) })
		if errors.As(err, new(*pgbackrest.Error)) && len(remaining) > 0 {
			remaining = filterReachable(ctx, plan.Repository, remaining)
		}
		var unreached TargetNotReachedError
		switch {
		case len(remaining) == 0 && errors.As(err, &unreached):
			return skipped, errors.Join(firstDamage, unreachableTargetError{refuseNotReached(plan.To, unreached), unreached})
		case len(remaining) == 0:
			return skipped, cmp.Or(firstDamage, adviseEarlierTime(c, err))
		case errors.As(err, new(damagedBackupError)):
			text := fmt.Sprintf("the backup %s cannot be restored (%s), so pgha tried %s", c.Label, err, remaining[0].Label)
			skipped, firstDamage = message.JoinWarnings(skipped, text), cmp.Or(firstDamage, err)
		}
	}
}

// isWorthTrying reports whether the next candidate can succeed after a candidate failed with err.
func isWorthTrying(next, failed selection.Candidate, to target.Target, err error) bool {
	var later selection.LaterBackupError
	var unreached TargetNotReachedError
	var early earlyEndError
	switch {
	case errors.As(err, &unreached):
		if next.IsSuspect() && selection.CompareBackups(next.Backup, failed.Backup) > 0 && next.Stop.After(unreached.lastCommit) {
			return true // the WAL between the two may be damaged
		}
		// A restore point may be older than the backup.
		return next.Timeline != failed.Timeline || to.Point != "" && selection.CompareBackups(next.Backup, failed.Backup) < 0
	case next.Timeline != failed.Timeline:
		return false // the target may well be on the first timeline, and then this one has another state
	case errors.As(err, &early):
		return next.StopLSN > early.position
	case errors.As(err, &later):
		return next.StopLSN <= later.Target
	case errors.As(err, new(walFetchError)), errors.As(err, new(LateTablespaceError)):
		return selection.CompareBackups(next.Backup, failed.Backup) > 0 // older backups need the same WAL
	}
	text := err.Error()
	if e := new(pgbackrest.Error); errors.As(err, &e) {
		text = e.Output
	}
	return errors.As(err, new(damagedBackupError)) && !strings.Contains(text, "No space left")
}

// filterReachable removes the candidates of unreachable repositories: each would wait for the same timeouts.
func filterReachable(ctx context.Context, e selection.Repository, all []selection.Candidate) []selection.Candidate {
	info, err := e.Info(ctx)
	return slices.DeleteFunc(all, func(c selection.Candidate) bool {
		return err != nil ||
			slices.ContainsFunc(info.Repos, func(r pgbackrest.RepoInfo) bool { return r.Number == c.Repo && r.Problem != nil })
	})
}

// findEvidence returns the damaged files that an attempt has met, even if another repository had an intact copy.
func findEvidence(c selection.Candidate, err error, serverLog string, size uint64) pgbackrest.Evidence {
	found := slices.Concat(pgbackrest.EvidenceIn(err), pgbackrest.DamagedWALIn(serverLog))
	if early, ok := errors.AsType[earlyEndError](err); ok {
		if file, listed := c.Files(size)[early.position/size]; listed {
			found = append(found, pgbackrest.Suspicion{Cause: pgbackrest.DamagedWAL, Repo: c.Repo, Archive: c.Archive, WAL: file.String()})
		}
	}
	return found
}

// adviseEarlierTime extends the error about an unreadable WAL file with the archive time of the preceding file.
func adviseEarlierTime(c selection.Candidate, err error) error {
	var failed walFetchError
	if !errors.As(err, &failed) {
		return err
	}
	bad, invalid := wal.ParseSegment(failed.file) // fails for a history file
	var last time.Time
	for file, at := range c.Archived {
		if invalid == nil && file.Timeline <= bad.Timeline && selection.SegmentBefore(file, bad) && at.After(last) {
			last = at
		}
	}
	if last.IsZero() {
		return err
	}
	return cluster.Errorf(cluster.CodeUnavailable,
		"%s: the previous file was archived at %s. To make later times restorable again, run pgha backup now --full", err, message.Time(last))
}
