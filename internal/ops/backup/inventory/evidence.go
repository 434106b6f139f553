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

// evidenceCheckInterval can be short, because the check reads only memory.
const evidenceCheckInterval = time.Second

// MarkSuspects returns the backups with what the cluster knows against them.
func (inv *Inventory) MarkSuspects(backups []pgbackrest.Backup) []pgbackrest.Backup {
	return integrity.BackupEvidence(inv.n.World()).Mark(backups)
}

// EvidenceJob copies the cluster's evidence to the repositories. It repeats that for one that was away or is new.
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

// RecordDamagedSource extends the stored period of a damaged node to its new backup. The cluster may be lost before the repair.
func (inv *Inventory) RecordDamagedSource(ctx context.Context, b pgbackrest.Backup) {
	w := inv.n.World()
	isUnrelated := func(s pgbackrest.Suspicion) bool { return !b.MayDependOn(s.Source) }
	open := slices.DeleteFunc(integrity.OpenPeriods(w.Data, w.View.Leader), isUnrelated)
	inv.tryRecordEvidence(ctx, open.Dated(b.Start.Add(time.Second)))
}

// usableArchive lists an archive without its damaged files, which thus count as gaps. It also adopts the repository's evidence, which
// etcd lacks after a disaster recovery or the restore of a snapshot.
type usableArchive struct {
	lister repository.ArchiveLister
	m      *Inventory
}

func (u usableArchive) Archive(ctx context.Context, repo int, archive string) (pgbackrest.Archive, error) {
	a, err := u.lister.Archive(ctx, repo, archive)
	u.m.tryRecordEvidence(ctx, a.Evidence)
	for _, file := range u.m.n.World().Evidence.DamagedWAL(repo, archive) {
		delete(a.Segments, file)
	}
	return a, err
}
