package selection

import (
	"fmt"
	"slices"
	"time"

	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
)

// coverage lists a repository's backups and WAL gaps.
type coverage struct {
	backups []pgbackrest.Backup // the oldest first
	gaps    []pgbackrest.Gap
}

// until drops the backups that were incomplete at a time, unless none would remain. A zero time keeps all.
func (cov coverage) until(at time.Time) coverage {
	if at.IsZero() {
		return cov
	}
	completed := slices.DeleteFunc(slices.Clone(cov.backups), func(b pgbackrest.Backup) bool { return at.Before(RestorableFrom(b)) })
	if len(completed) > 0 {
		cov.backups = completed
	}
	return cov
}

func errNoBackup() error {
	return cluster.Errorf(cluster.CodeConflict, "there is no backup yet: make one with pgha backup now")
}

// MissingWALError is the refusal of a target beyond a gap in the archive.
type MissingWALError struct {
	error
	First wal.Segment
}

// Unwrap returns the refusal for the operator.
func (m MissingWALError) Unwrap() error { return m.error }

// decideBaseBackups returns the backups that reach a target, newest first. A restore point may lie after any of them. pgBackRest
// does not report missing WAL and PostgreSQL would just end its recovery there, so a gap is refused here.
func decideBaseBackups(t target.Target, cov coverage) ([]pgbackrest.Backup, error) {
	if len(cov.backups) == 0 {
		return nil, errNoBackup()
	}
	usable := slices.Clone(cov.backups)
	slices.Reverse(usable)
	if !t.At.IsZero() {
		usable = slices.DeleteFunc(usable, func(b pgbackrest.Backup) bool { return t.At.Before(RestorableFrom(b)) })
		if len(usable) == 0 {
			return nil, cluster.Errorf(cluster.CodeBadRequest, "the oldest time is %s: there is no earlier backup",
				message.Time(RestorableFrom(cov.backups[0])))
		}
	}
	if t.Point != "" {
		return usable, nil
	}
	for _, g := range cov.gaps {
		if isBlockingGap(g, usable[0], t) {
			return nil, MissingWALError{gapRefusal(g, cov.backups), g.First}
		}
		usable = slices.DeleteFunc(usable, func(b pgbackrest.Backup) bool { return isBlockingGap(g, b, t) })
	}
	return usable, nil
}

// RestorableFrom returns the earliest target time for a backup. It adds a second because the stop time is truncated to seconds.
func RestorableFrom(b pgbackrest.Backup) time.Time { return b.Stop.Add(time.Second) }

// isBlockingGap reports whether missing WAL lies between a backup and a target.
func isBlockingGap(g pgbackrest.Gap, base pgbackrest.Backup, t target.Target) bool {
	if SegmentBefore(g.Last, base.From) {
		return false
	}
	// The WAL before the gap covers the commits until g.After.
	return t.At.IsZero() || g.After.IsZero() || !t.At.Before(g.After)
}

// gapRefusal describes a gap and the restorable times around it.
func gapRefusal(g pgbackrest.Gap, backups []pgbackrest.Backup) error {
	text := "WAL is missing"
	if !g.After.IsZero() {
		text += " from " + message.Time(g.After)
	}
	if !g.Before.IsZero() {
		text += " to " + message.Time(g.Before)
	}
	i := slices.IndexFunc(backups, func(b pgbackrest.Backup) bool { return SegmentBefore(g.Last, b.From) })
	switch {
	case g.After.IsZero() && i >= 0:
		text += fmt.Sprintf(": choose a time from %s on", message.Time(RestorableFrom(backups[i])))
	case g.After.IsZero():
		text += ": make a full backup with pgha backup now --full"
	case i >= 0:
		text += fmt.Sprintf(": choose a time before it, or from %s on", message.Time(RestorableFrom(backups[i])))
	default:
		text += ": choose a time before it"
	}
	return cluster.Errorf(cluster.CodeConflict, "%s", text)
}
