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

// TryCandidates calls try with the plan's candidates until one succeeds. isLast tells it that no other candidate follows.
// After a failure only those are tried that cannot fail for the same reason. skipped describes the damaged backups that were passed.
func (r *Recovery) TryCandidates(ctx context.Context, plan selection.Plan, try func(c selection.Candidate, isLast bool) error,
) (skipped string, err error) {
	var firstDamage error
	remaining := slices.Clone(plan.Candidates)
	for {
		c := remaining[0]
		err := try(c, len(remaining) == 1)
		plan.Record(ctx, findEvidence(c, err, r.readLogTail(), plan.SegmentSize)...)
		if err == nil || ctx.Err() != nil {
			return skipped, err
		}
		remaining = slices.DeleteFunc(remaining[1:], func(next selection.Candidate) bool { return !isWorthTrying(next, c, plan.To, err) })
		if isPgBackRestError(err) && len(remaining) > 0 {
			remaining = filterReachable(ctx, plan.Repository, remaining)
		}
		if len(remaining) == 0 {
			return skipped, explainFailure(plan.To, c, err, firstDamage)
		}
		if isDamagedBackup(err) {
			text := fmt.Sprintf("the backup %s cannot be restored (%s), so pgha tried %s", c.Label, err, remaining[0].Label)
			skipped = message.JoinWarnings(skipped, text)
			firstDamage = cmp.Or(firstDamage, err)
		}
	}
}

// explainFailure returns the error for the operator after the last candidate has failed with err.
// firstDamage is the error of the first damaged backup before it, or nil. It takes precedence, because that backup was the best.
func explainFailure(to target.Target, last selection.Candidate, err, firstDamage error) error {
	if unreached, ok := errors.AsType[TargetNotReachedError](err); ok {
		return errors.Join(firstDamage, unreachableTargetError{refuseNotReached(to, unreached), unreached})
	}
	return cmp.Or(firstDamage, adviseEarlierTime(last, err))
}

// isWorthTrying reports whether the candidate next can succeed after the candidate failed has ended with err.
// The kind of failure says what next must have that failed lacked.
func isWorthTrying(next, failed selection.Candidate, to target.Target, err error) bool {
	isNewer := selection.CompareBackups(next.Backup, failed.Backup) > 0
	isOlder := selection.CompareBackups(next.Backup, failed.Backup) < 0
	isOnOtherTimeline := next.Timeline != failed.Timeline

	// The WAL ended before the target.
	if unreached, ok := errors.AsType[TargetNotReachedError](err); ok {
		// A newer backup comes later in the plan only if it is suspect. It may not need the WAL at which the replay ended.
		beginsAfterEnd := isNewer && next.IsSuspect() && next.Stop.After(unreached.lastCommit)
		mayPrecedePoint := isOlder && to.Point != ""
		return isOnOtherTimeline || beginsAfterEnd || mayPrecedePoint
	}
	// After any other failure the target may well be on the first timeline, and another timeline would give a different state.
	if isOnOtherTimeline {
		return false
	}
	// The replay ended at damaged WAL, so the backup must end after that place.
	if early, ok := errors.AsType[earlyEndError](err); ok {
		return next.StopLSN > early.position
	}
	// A wrong clock has dated the backup too early, so it must really end before the target.
	if later, ok := errors.AsType[selection.LaterBackupError](err); ok {
		return next.StopLSN <= later.Target
	}
	// Some WAL cannot be fetched or replayed here, and every older backup needs it too.
	if errors.As(err, new(walFetchError)) || errors.As(err, new(LateTablespaceError)) {
		return isNewer
	}
	// Any other backup may replace a damaged one. All remaining failures lie with this host, and would recur.
	return isDamagedBackup(err) && !isDiskFull(err)
}

// isDiskFull reports whether pgBackRest or PostgreSQL has printed the operating system's message for a full disk.
func isDiskFull(err error) bool {
	output := err.Error()
	if failure, ok := errors.AsType[*pgbackrest.Error](err); ok {
		output = failure.Output
	}
	return strings.Contains(output, "No space left")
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
	if position, ok := findEarlyEnd(c, err, serverLog, size); ok {
		if file, listed := c.Files(size)[position/size]; listed {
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
	unreadable, notSegment := wal.ParseSegment(failed.file)
	if notSegment != nil { // a history file
		return err
	}
	var last time.Time
	for file, at := range c.Archived {
		precedes := file.Timeline <= unreadable.Timeline && selection.SegmentBefore(file, unreadable)
		if precedes && at.After(last) {
			last = at
		}
	}
	if last.IsZero() {
		return err
	}
	return cluster.Errorf(cluster.CodeUnavailable,
		"%s: the previous file was archived at %s. To make later times restorable again, run pgha backup now --full", err, message.Time(last))
}
