package inventory

import (
	"context"
	"slices"
	"time"

	"pgha/internal/base/schedule"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/integrity"
	"pgha/internal/pg/pgbackrest"
)

// Evidence is the list of findings that make backups suspect, such as a failed restore check or a damaged node. It is kept in etcd, and
// copied to the repositories so that it survives the loss of the cluster.

// evidenceCheckInterval can be short, because the check reads only memory.
const evidenceCheckInterval = time.Second

// MarkSuspects returns the backups, with those marked that the cluster's evidence makes suspect.
func (inv *Inventory) MarkSuspects(backups []pgbackrest.Backup) []pgbackrest.Backup {
	return integrity.BackupEvidence(inv.n.World()).Mark(backups)
}

// EvidenceJob copies the cluster's evidence to the repositories. It repeats that at intervals, in case one was unreachable or is new.
func (inv *Inventory) EvidenceJob() schedule.Job {
	var stored pgbackrest.Evidence
	var storedAt time.Time
	return schedule.Job{
		Name: "store the evidence about backups", Every: evidenceCheckInterval,
		While: func() bool {
			return len(inv.n.World().Evidence) > 0 && inv.settings.IsArchiving() && inv.n.AdmitsWriters()
		},
		Run: func(ctx context.Context) error {
			known := inv.n.World().Evidence
			if slices.Equal(known, stored) && time.Since(storedAt) < repository.ScanInterval {
				return nil
			}
			if err := inv.repos.Runner(inv.n.Paths.BackupConf()).StoreEvidence(ctx, known); err != nil {
				return err
			}
			stored, storedAt = known, time.Now()
			return nil
		},
		Stop: func() { stored = nil },
	}
}

func (inv *Inventory) tryRecordEvidence(ctx context.Context, found pgbackrest.Evidence) {
	if err := integrity.RecordEvidence(ctx, inv.n, found); err != nil && ctx.Err() == nil {
		inv.n.Log.Warn("cannot store the evidence about backups", "err", err)
	}
}

// RecordDamagedSource stores that the new backup b is suspect if it may have read a damaged node. It does not wait for the node's repair,
// because the cluster may be lost before that.
func (inv *Inventory) RecordDamagedSource(ctx context.Context, b pgbackrest.Backup) {
	w := inv.n.World()
	isUnrelated := func(s pgbackrest.Suspicion) bool { return !b.MayDependOn(s.Source) }
	open := slices.DeleteFunc(integrity.OpenPeriods(w.Data, w.View.Leader), isUnrelated)
	inv.tryRecordEvidence(ctx, open.Dated(b.Start.Add(time.Second)))
}

// usableArchive lists an archive without its damaged files, which thus count as gaps. It also adopts the repository's evidence, which
// etcd lacks after a disaster recovery or the restore of a snapshot.
type usableArchive struct {
	lister    repository.ArchiveLister
	inventory *Inventory
}

func (u usableArchive) Archive(ctx context.Context, repo int, archive string) (pgbackrest.Archive, error) {
	a, err := u.lister.Archive(ctx, repo, archive)
	u.inventory.tryRecordEvidence(ctx, a.Evidence)
	for _, file := range u.inventory.n.World().Evidence.DamagedWAL(repo, archive) {
		delete(a.Segments, file)
	}
	return a, err
}
