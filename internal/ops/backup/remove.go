package backup

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/ops/integrity"
	"pgha/internal/pg/pgbackrest"
)

// withBackups adds a repository's backups and the known damage to f.
func (m *Manager) withBackups(f deletionFacts, backups []pgbackrest.Backup) deletionFacts {
	w := m.n.World()
	f.backups, f.evidence = backups, integrity.BackupEvidence(w)
	// A deletion is final, so until a check passes, the backups that no check has read yet replace no older one either.
	if b := w.Backups; b != nil && b.Check != nil && b.Check.Damaged {
		f.evidence = append(f.evidence, pgbackrest.SuspectPeriod(pgbackrest.FailedCheck, "", b.Check.Whole()))
	}
	return f
}

// measureWAL returns [deletionFacts.walBefore] for a repository in a directory. Sizes that are too small would delete more backups than
// necessary, so none is deleted after an error.
func (m *Manager) measureWAL(backups []pgbackrest.Backup) (map[string]int64, error) {
	dir, ok := m.repoDir()
	if !ok {
		return nil, nil
	}
	sizes := map[string]int64{}
	for i, first := range backups {
		if i > 0 && backups[i-1].Archive == first.Archive {
			continue
		}
		archive := filepath.Join(dir, m.n.State.ClusterID, "archive", pgbackrest.Stanza, first.Archive)
		err := diskuse.VisitFiles(archive, func(path string, size uint64) {
			for _, b := range backups[i:] {
				if b.Full && (b.Archive != first.Archive || filepath.Base(path) < b.From.String()) {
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

// retention is the result of [Manager.applyRetention].
type retention struct {
	listed, remaining []pgbackrest.Backup // before and after the deletion
	failure           error               // why expired backups are still there
}

// applyRetention deletes the expired backups of a repository. An error means that the backups could not be listed.
func (m *Manager) applyRetention(ctx context.Context, engine Engine, repo int) (retention, error) {
	m.deleteMu.Lock()
	defer m.deleteMu.Unlock()
	info, err := readRepoInfo(ctx, engine, repo)
	if err != nil {
		return retention{}, err
	}
	remaining, failure := m.expire(ctx, engine, info.Backups)
	return retention{listed: info.Backups, remaining: remaining, failure: failure}, nil
}

// expire applies the retention to the backups of a repository, and returns those that remain.
func (m *Manager) expire(ctx context.Context, engine Engine, backups []pgbackrest.Backup) ([]pgbackrest.Backup, error) {
	v, _ := m.settings.get()
	f := deletionFacts{retention: time.Duration(v.Settings.RetentionDays()) * day}
	survey := readClocks(ctx, m.n)
	f.now, f.clock = survey.Times[m.n.Config.Name], survey.Decide(m.n.Config.Name) // the verdict is about this very reading
	d, remaining, err := m.applyDeletion(ctx, engine, backups, func() deletionFacts { return f })
	if d.keptFor != nil {
		m.n.Event(api.EventOperation, m.n.Config.Name, api.ActorPgha, "expired backups are kept, because %s", d.keptFor.describeUse())
	}
	return remaining, err
}

// applyDeletion offers the backups of a repository to [decideDeletion], deletes those that it chooses, and returns the others. The caller
// has held deleteMu since it listed them. observe is called again after the slow inquiries, which can outlast a spike.
func (m *Manager) applyDeletion(
	ctx context.Context, engine Engine, backups []pgbackrest.Backup, observe func() deletionFacts,
) (d deletion, remaining []pgbackrest.Backup, err error) {
	f := m.withBackups(observe(), backups)
	if d = decideDeletion(f); len(d.fulls) == 0 && d.giveUp == nil {
		return d, backups, nil
	}
	checks, err := m.checkBeforeDeletion(ctx, engine, f)
	if err != nil {
		return deletion{}, backups, err
	}
	defer m.n.Claim(api.Claim{What: "the deletion of backups", Deletes: true}).Release()
	readers := m.listReaders(ctx)
	f = m.withBackups(observe(), backups)
	f.evidence = append(f.evidence, checks.stored...)
	f.lineage, f.readers = checks.lineage, readers
	d = decideDeletion(f)
	if d.giveUp != nil {
		m.n.GiveUp(ctx, *d.giveUp)
	}
	remaining, err = m.removeBackups(ctx, engine, backups, d)
	return d, remaining, err
}

// removeBackups deletes the backups that [decideDeletion] chose, and returns those that remain.
func (m *Manager) removeBackups(
	ctx context.Context, engine Engine, backups []pgbackrest.Backup, d deletion,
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
		remaining = slices.DeleteFunc(remaining, func(b pgbackrest.Backup) bool {
			return b.Label == label || slices.Contains(b.DependsOn, label)
		})
	}
	switch labels := strings.Join(deleted, ", "); {
	case len(deleted) == 0:
	case d.early:
		from := toAPIBackup(remaining[0]).RestorableFrom()
		m.narrowWindow(ctx, from)
		m.n.EmergencyEvent(api.EventFault, "the disk is nearly full, so backups were deleted before they expired (%s); "+
			"this repository now restores times from %s", labels, api.TargetTime(from))
	default:
		m.n.Event(api.EventOperation, m.n.Config.Name, api.ActorPgha, "expired backups were deleted (%s)", labels)
	}
	return remaining, err
}

// isListed is false if a backup is known to be gone. pgBackRest can fail after it has deleted one.
func isListed(ctx context.Context, engine Engine, repo int, label string) bool {
	info, err := readRepoInfo(ctx, engine, repo)
	return err != nil || slices.ContainsFunc(info.Backups, func(b pgbackrest.Backup) bool { return b.Label == label })
}

// narrowWindow publishes a later start of the recovery window at once, since the scheduler may be waiting for a backup. The scheduler
// then scans again, and widens the window if another repository covers more.
func (m *Manager) narrowWindow(ctx context.Context, from time.Time) {
	published := m.n.World().Backups
	if published == nil || published.From.IsZero() {
		return
	}
	status := *published
	status.Looked = time.Now().UTC().Truncate(time.Second)
	if from.After(status.From) {
		status.From = from
	}
	m.tryPublishStatus(ctx, status)
}
