package deletion

import (
	"context"
	"slices"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

// ClaimRoom makes room for the next backup and claims it. It also returns the earlier backups.
func (del *Deleter) ClaimRoom(
	ctx context.Context, engine repository.Engine, repo int, databaseSize int64, full bool,
) ([]pgbackrest.Backup, *node.Claim, error) {
	del.deleteMu.Lock()
	defer del.deleteMu.Unlock()
	info, err := repository.ReadInfo(ctx, engine, repo)
	if err != nil {
		return nil, nil, err
	}
	need := SpaceForBackup(databaseSize, info.Backups, full)
	_, err = del.planRoom(info.Backups, need, func(f Facts) (Decision, error) {
		d, _, err := del.applyDeletion(ctx, engine, info.Backups, func() Facts { return f })
		return d, err
	})
	if err != nil {
		return nil, nil, err
	}
	return info.Backups, del.n.Claim(api.Claim{What: "the running backup", Bytes: need, Dirs: del.localDirs(), Scratch: true}), nil
}

// PredictRoom returns the labels of the full backups that [Deleter.ClaimRoom] would delete for a full backup. It deletes nothing.
func (del *Deleter) PredictRoom(backups []pgbackrest.Backup, databaseSize int64) ([]string, error) {
	predict := func(f Facts) (Decision, error) { return Decide(f), nil }
	d, err := del.planRoom(backups, SpaceForBackup(databaseSize, backups, true), predict)
	return d.fulls, err
}

// planRoom asks choose what to delete so that the repository has need bytes free, and fails if that is not possible. No backup is deleted
// to make up for the temporary files of queries, which soon vanish.
func (del *Deleter) planRoom(backups []pgbackrest.Backup, need int64, choose func(Facts) (Decision, error)) (Decision, error) {
	dir, _ := del.repos.Dir()
	restoredCopies := slices.DeleteFunc(del.ScratchOnRepoDisk(), func(c api.Claim) bool { return !c.Reads })
	temporary := int64(diskuse.ListTemporary(del.n.Config.Postgres.DataDir, dir).Total())
	free := del.repos.FreeSpace()
	if free < 0 || free >= need {
		return Decision{}, nil // the backup fits, or the free space is unknown
	}
	walBefore, err := del.MeasureWAL(backups)
	if err != nil {
		return Decision{}, err
	}
	f := Facts{Shortfall: need - free - temporary, walBefore: walBefore, RepoScratch: restoredCopies}
	d, err := choose(del.withBackups(f, backups))
	switch {
	case err != nil, len(d.fulls) > 0:
		return d, err
	case d.keptFor != nil && d.keptFor.presumed:
		return d, cluster.Errorf(cluster.CodeConflict, "%s. Older backups are kept, because %s: start that node, or wait a day",
			NoSpaceError(need, free), d.keptFor.describeUse())
	case d.keptFor != nil:
		return d, cluster.Errorf(cluster.CodeConflict,
			"%s. Older backups are kept because of %s: wait for its end, or delete a temporary instance with pgha restore drop",
			NoSpaceError(need, free), d.keptFor.Claim)
	}
	return d, NoSpaceError(need, free)
}

// SpaceForBackup estimates the size of the next backup, with a 15% margin.
func SpaceForBackup(databaseSize int64, backups []pgbackrest.Backup, full bool) int64 {
	// Assume the size of the largest backup of this type or, without any backup, of the uncompressed database.
	var largest, largestFull int64
	for _, b := range backups {
		if b.Full {
			largestFull = max(largestFull, b.StoredSize)
		} else {
			largest = max(largest, b.StoredSize)
		}
	}
	if full || largest == 0 {
		largest = largestFull
	}
	if largest == 0 {
		largest = databaseSize
	}
	return largest + largest/100*15
}

// NoSpaceError refuses a backup that needs more bytes than are free.
func NoSpaceError(need, free int64) error {
	return cluster.Errorf(cluster.CodeConflict, "the backup needs about %s, but only %s is free: "+
		"free up space or shorten the retention",
		config.FormatBytes(uint64(need)), config.FormatBytes(uint64(free)))
}
