package deletion

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/integrity"
	"pgha/internal/pg/pgbackrest"
)

// withBackups adds a repository's backups and the known damage to f.
func (del *Deleter) withBackups(f Facts, backups []pgbackrest.Backup) Facts {
	w := del.n.World()
	f.backups, f.evidence = backups, integrity.BackupEvidence(w)
	// After a failed restore check, all backups since the last passed check count as suspect here, so that none of them replaces an
	// older one. A deletion is final.
	if b := w.Backups; b != nil && b.Check != nil && b.Check.Damaged {
		f.evidence = append(f.evidence, pgbackrest.SuspectPeriod(pgbackrest.FailedCheck, "", b.Check.Whole()))
	}
	return f
}

// MeasureWAL returns the size of the archived WAL that precedes each full backup, by label, or nil for object storage. Sizes that are too
// small would delete more backups than necessary, so none is deleted after an error.
func (del *Deleter) MeasureWAL(backups []pgbackrest.Backup) (map[string]int64, error) {
	dir, ok := del.repos.Dir()
	if !ok {
		return nil, nil
	}
	sizes := map[string]int64{}
	for i, first := range backups {
		if i > 0 && backups[i-1].Archive == first.Archive {
			continue // each major version has one archive, which is measured at its first backup
		}
		archive := filepath.Join(dir, del.n.State.ClusterID, "archive", pgbackrest.Stanza, first.Archive)
		err := diskuse.VisitFiles(archive, func(path string, size uint64) {
			for _, b := range backups[i:] {
				precedesBackup := b.Archive != first.Archive || filepath.Base(path) < b.From.String()
				if b.Full && precedesBackup {
					sizes[b.Label] += int64(size)
				}
			}
		})
		if err != nil {
			return nil, uncheckedError(fmt.Errorf("measure the archived WAL: %w", err))
		}
	}
	return sizes, nil
}

// applyDeletion offers the backups of a repository to [Decide], deletes those that it chooses, and returns the others. The caller has
// held deleteMu since it listed them. If a deletion is due, slow checks follow. observe is then called again, because the disk may have
// recovered meanwhile.
func (del *Deleter) applyDeletion(
	ctx context.Context, engine repository.Engine, backups []pgbackrest.Backup, observe func() Facts,
) (d Decision, remaining []pgbackrest.Backup, err error) {
	f := del.withBackups(observe(), backups)
	if d = Decide(f); len(d.fulls) == 0 && d.GiveUp == nil {
		return d, backups, nil
	}
	checks, err := del.checkBeforeDeletion(ctx, engine, f)
	if err != nil {
		return Decision{}, backups, err
	}
	defer del.n.Claim(api.Claim{What: "the deletion of backups", Deletes: true}).Release()
	readers := del.listReaders(ctx)
	f = del.withBackups(observe(), backups)
	f.evidence = append(f.evidence, checks.stored...)
	f.lineage, f.readers = checks.lineage, readers
	d = Decide(f)
	if d.GiveUp != nil {
		del.n.GiveUp(ctx, *d.GiveUp)
	}
	remaining, err = del.removeBackups(ctx, engine, backups, d)
	return d, remaining, err
}

// removeBackups deletes the backups that [Decide] chose, and returns those that remain.
func (del *Deleter) removeBackups(
	ctx context.Context, engine repository.Engine, backups []pgbackrest.Backup, d Decision,
) (remaining []pgbackrest.Backup, err error) {
	remaining = slices.Clone(backups)
	var deleted []string
	for _, label := range d.fulls {
		if err = engine.Remove(ctx, backups[0].Repo, label); err != nil {
			err = fmt.Errorf("delete the backup %s: %w", label, err)
			if isListed(ctx, engine, backups[0].Repo, label) {
				break
			}
		}
		deleted = append(deleted, label)
		remaining = slices.DeleteFunc(remaining, func(b pgbackrest.Backup) bool { return isOrNeeds(b, label) })
	}
	switch labels := strings.Join(deleted, ", "); {
	case len(deleted) == 0: // nothing to report
	case d.early:
		from := repository.ToAPIBackup(remaining[0]).RestorableFrom()
		del.narrowWindow(ctx, from)
		del.n.DiskEmergency(api.EventFault, "the disk is nearly full, so backups were deleted before they expired (%s); "+
			"this repository now restores times from %s", labels, api.TargetTime(from))
	default:
		del.n.Event(api.EventOperation, del.n.Config.Name, api.ActorPgha, "expired backups were deleted (%s)", labels)
	}
	return remaining, err
}

// isListed is false if a backup is known to be gone. pgBackRest can fail after it has deleted one.
func isListed(ctx context.Context, engine repository.Engine, repo int, label string) bool {
	info, err := repository.ReadInfo(ctx, engine, repo)
	return err != nil || slices.ContainsFunc(info.Backups, func(b pgbackrest.Backup) bool { return b.Label == label })
}

// narrowWindow publishes a later start of the recovery window at once, since the scheduler may be waiting for a backup. The scheduler
// then scans again, and widens the window if another repository covers more.
func (del *Deleter) narrowWindow(ctx context.Context, from time.Time) {
	published := del.n.World().Backups
	if published == nil || published.From.IsZero() {
		return
	}
	status := *published
	status.Looked = time.Now().UTC().Truncate(time.Second)
	if from.After(status.From) {
		status.From = from
	}
	del.settings.TryPublishStatus(ctx, status)
}
