package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pgha/internal/ops/integrity"
	"pgha/internal/pg/pgbackrest"
)

// recorder stores the damage that a restore has found. A failure to do so never fails the restore.
type recorder func(context.Context, pgbackrest.Evidence)

func (r recorder) record(ctx context.Context, found ...pgbackrest.Suspicion) {
	if r != nil && len(found) > 0 && ctx.Err() == nil {
		r(ctx, found)
	}
}

// recordEvidence is the [recorder] of a cluster.
func (m *Manager) recordEvidence(ctx context.Context, found pgbackrest.Evidence) {
	if err := integrity.RecordEvidence(ctx, m.n, found.Dated(m.now())); err != nil {
		m.n.Log.Warn("cannot store the evidence about backups", "err", err)
	}
}

// newRecorder writes to the repository, where the restored cluster or the next attempt finds it. A clone never writes to its original's.
func (h FreshHost) newRecorder(report func(format string, args ...any)) recorder {
	if h.Clone {
		return nil
	}
	return func(ctx context.Context, found pgbackrest.Evidence) {
		if err := h.Engine.StoreEvidence(ctx, found.Dated(time.Now())); err != nil {
			report("WARNING: the damage cannot be recorded in the repository: %s", err)
		}
	}
}

// earlyEndError means that a replay has ended at a position, although later WAL is archived.
type earlyEndError struct {
	error
	position uint64
}

func (e earlyEndError) Unwrap() error { return e.error }

// findEvidence returns the damaged files that an attempt has met, even if another repository had an intact copy.
func (c candidate) findEvidence(err error, serverLog string, size uint64) pgbackrest.Evidence {
	found := slices.Concat(pgbackrest.EvidenceIn(err), pgbackrest.DamagedWALIn(serverLog))
	if early, ok := errors.AsType[earlyEndError](err); ok {
		if file, listed := c.source.filesOn(c.timeline, size)[early.position/size]; listed {
			found = append(found, pgbackrest.Suspicion{Cause: pgbackrest.DamagedWAL, Repo: c.Repo, Archive: c.Archive, WAL: file.String()})
		}
	}
	return found
}

// suspectWarning is "" for a backup against which nothing is known.
func (c candidate) suspectWarning() string {
	switch {
	case c.Damaged:
		return fmt.Sprintf("the backup %s has pages with checksum errors", c.Label)
	case c.Suspect != "":
		return fmt.Sprintf("no better backup reaches the target than %s, which is suspect: %s. Rows may be missing", c.Label, c.Suspect)
	}
	return ""
}

// damageWarning says what is known against the backup, and against the WAL that is replayed until a time. Zero means all WAL.
func (c candidate) damageWarning(until time.Time) string {
	period := c.LaterDamage
	if period.Cause == "" || !until.IsZero() && until.Unix() <= period.Since {
		return c.suspectWarning()
	}
	when := "at an unknown time"
	if period.Since > 0 {
		when = "at some time after " + formatTime(time.Unix(period.Since, 0))
	}
	return joinWarnings(c.suspectWarning(), fmt.Sprintf("%s lost pages or commits %s. What it then wrote as the primary can remove rows "+
		"from this restore too: compare with an earlier state (pgha help damaged-data)", period.Source, when))
}

// recordFailedCheck suspects the backups of the same node since the last successful check. An earlier one is not at fault: the damage
// has then come with the WAL.
func (m *Manager) recordFailedCheck(ctx context.Context, from candidate) {
	var passed time.Time
	if status := m.n.World().Backups; status != nil {
		passed = status.Check.Whole()
	}
	m.recordEvidence(ctx, pgbackrest.Evidence{pgbackrest.SuspectPeriod(pgbackrest.FailedCheck, from.Source, passed)})
}
