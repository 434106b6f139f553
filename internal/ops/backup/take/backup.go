package take

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops/backup/archiving"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

// TakeBackup runs [BackupTask]. It takes a backup on this host if there is enough free space, checks it, deletes the expired backups,
// publishes the status and stores the recovery bundle.
func (t *Taker) TakeBackup(ctx context.Context, req Request) (api.Backup, error) {
	engine, repo := t.repos.Engine()
	if engine == nil {
		return api.Backup{}, cluster.Errorf(cluster.CodeConflict, "backups are off on %s", t.n.Config.Name)
	}
	if !t.running.exclusive.TryLock() {
		return api.Backup{}, cluster.Errorf(cluster.CodeConflict, "a backup is already running on %s: wait until it has finished",
			t.n.Config.Name)
	}
	defer t.running.exclusive.Unlock()
	t.running.active.Store(true)
	defer t.running.active.Store(false)
	t.running.setProgress(0)
	defer t.running.setProgress(0)
	if err := dates.CheckClocks(dates.ReadClocks(ctx, t.n), t.n.Config.Name, t.n.World().View.Leader); err != nil {
		return api.Backup{}, err
	}
	req.Full = req.Full || t.hasSuspectBase(ctx, engine, repo)
	databases := t.readDatabaseVersions(ctx)
	if err := t.backUpIfSpace(ctx, engine, repo, req); err != nil {
		return api.Backup{}, err
	}
	if err := t.checkCopiedDatabases(ctx, engine, repo, databases); err != nil {
		return api.Backup{}, fmt.Errorf("the backup is complete, but pgha could not check it, and has deleted no older one: %w", err)
	}
	after, err := t.deleter.ApplyRetention(ctx, engine, repo)
	if err != nil {
		return api.Backup{}, err
	}
	v, _ := t.settings.Get()
	found, _ := t.inventory.ReadContents(ctx, engine, repo, after.Remaining) // the scheduler reports errors and confirms gaps
	found.Gaps = nil
	t.settings.TryPublishStatus(ctx, t.inventory.BuildStatus(ctx, engine, v, found))
	if len(after.Listed) == 0 {
		return api.Backup{}, cluster.Errorf(cluster.CodeUnavailable,
			"the backup completed but is missing from the repository: another process deleted it")
	}
	last := t.inventory.MarkSuspects(after.Listed)[len(after.Listed)-1]
	t.inventory.RecordDamagedSource(ctx, last)
	t.n.ProblemContext(ctx, api.CodeBackupState, t.bundles.Store(ctx, engine, repo))
	if after.Failure != nil {
		return api.Backup{}, cluster.Errorf(cluster.CodeConflict, "the backup %s is complete, but retention failed: %v",
			last.Label, after.Failure)
	}
	return t.inventory.Describe(ctx, engine, last), nil
}

// backUpIfSpace runs the engine's backup. It first deletes the oldest backup if the new one needs that space.
func (t *Taker) backUpIfSpace(ctx context.Context, engine repository.Engine, repo int, req Request) error {
	size, err := t.repos.DatabaseSize(ctx)
	if err != nil {
		return err
	}
	before, claim, err := t.deleter.ClaimRoom(ctx, engine, repo, size, req.Full)
	if err != nil {
		return err
	}
	paced, stop := t.n.PaceWork(claim.Bind(ctx), decideShare(req, size, before))
	err = t.forThisNode(engine).Backup(paced, repo, req.Full, t.running.setProgress)
	stop()
	if wasGivenUp := claim.Err() != nil; err != nil && wasGivenUp { // the disk guard needed the space
		defer claim.Release()
		return errors.Join(claim.Err(), t.deleter.RemoveUnfinished(ctx, engine, repo))
	}
	claim.Release()
	asFull := Request{Full: true, Routine: req.Routine}
	if e, ok := errors.AsType[*pgbackrest.Error](err); ok && !req.Full && e.IsLabelRefused() {
		// Labels must sort in the order of the backups. An incremental label begins with that of its base, so only a full backup
		// can get one that sorts last.
		return t.backUpIfSpace(ctx, engine, repo, asFull)
	}
	if !req.Full && needsFullBackup(err, before) {
		t.n.Log.Warn("the incremental backup cannot read a block map of an earlier backup: taking a full backup", "err", err)
		return t.backUpIfSpace(ctx, engine, repo, asFull)
	}
	if err != nil {
		return explainRepoFull(err, t.repos.FreeSpace(), archiving.SegmentSize(t.n.Config.Postgres.DataDir))
	}
	return nil
}

// explainRepoFull adds the cause to a backup error if the repository has no space for one WAL segment. pgBackRest only names the
// file that it could not write.
func explainRepoFull(err error, free int64, segment uint64) error {
	if free < 0 || uint64(free) >= segment {
		return err
	}
	return cluster.Errorf(cluster.CodeConflict, "the repository is full, with %s free: free up space or shorten the retention (%v)",
		config.FormatBytes(uint64(free)), err)
}

// needsFullBackup reports whether an incremental backup failed at a block map of an earlier backup, as all later ones would.
func needsFullBackup(err error, earlier []pgbackrest.Backup) bool {
	failure, ok := errors.AsType[*pgbackrest.Error](err)
	hasBlockMaps := slices.ContainsFunc(earlier, func(b pgbackrest.Backup) bool { return b.Blocks })
	return ok && failure.IsBlockMapUnreadable() && hasBlockMaps
}

// hasSuspectBase reports whether an incremental backup on this node would be suspect, and a full one would not.
func (t *Taker) hasSuspectBase(ctx context.Context, engine repository.Engine, repo int) bool {
	if w := t.n.World(); len(w.Evidence) == 0 || !DecideSourceIntact(w, t.n.Config.Name) {
		return false
	}
	info, err := repository.ReadInfo(ctx, engine, repo)
	backups := t.inventory.MarkSuspects(info.Backups)
	return err == nil && len(backups) > 0 && backups[len(backups)-1].Suspect != ""
}

// DecideSourceIntact reports whether a backup on the named node would read data without known damage. The primary always counts, because
// any backup may read its files. name is "" if the node is chosen later, which avoids damaged replicas.
func DecideSourceIntact(w node.World, name string) bool {
	primary := w.Data[w.View.Leader]
	checkHasFailed := w.Backups != nil && w.Backups.Check != nil && w.Backups.Check.Damaged
	if checkHasFailed && !primary.Intact.After(w.Backups.Check.Started) {
		return false // the live data may have the damage that the restore check found, and has not been verified since
	}
	return !primary.IsDamaged() && !w.Data[name].IsDamaged()
}
