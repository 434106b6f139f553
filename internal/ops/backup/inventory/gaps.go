package inventory

import (
	"context"
	"slices"

	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

// FindGaps returns the WAL gaps after the last full backup. contiguous are the backups from which, apart from these gaps, every
// later time is restorable.
func FindGaps(
	ctx context.Context, lister repository.ArchiveLister, repo int, backups []pgbackrest.Backup, segmentSize uint64,
) (gaps []pgbackrest.Gap, contiguous []pgbackrest.Backup, err error) {
	last := repository.SinceLastFull(backups)
	if len(last) == 0 || last[0].Archive == "" {
		return nil, last, nil
	}
	a, err := lister.Archive(ctx, repo, last[0].Archive)
	if err != nil {
		return nil, nil, err
	}
	gaps = pgbackrest.FindGaps(a, last, segmentSize)
	return gaps, contiguousBackups(a, backups, gaps, segmentSize), nil
}

// contiguousBackups returns the backups starting at the oldest full backup that is followed by no additional gap and no change of
// major version. Earlier backups can be restored only up to that break.
func contiguousBackups(
	a pgbackrest.Archive, backups []pgbackrest.Backup, gaps []pgbackrest.Gap, segmentSize uint64,
) []pgbackrest.Backup {
	out := repository.SinceLastFull(backups)
	for i, backup := range slices.Backward(backups) {
		if backup.Archive != out[0].Archive {
			break
		}
		if !backup.Full {
			continue
		}
		isAdditional := func(g pgbackrest.Gap) bool { return !slices.Contains(gaps, g) }
		if slices.ContainsFunc(pgbackrest.FindGaps(a, backups[i:], segmentSize), isAdditional) {
			break
		}
		out = backups[i:]
	}
	return out
}
