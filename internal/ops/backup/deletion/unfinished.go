package deletion

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"pgha/internal/base/fsx"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

// RemoveUnfinished deletes the files of unfinished backups from this node's repository. pgBackRest would keep them for a resumption.
// No backup may be running.
func (del *Deleter) RemoveUnfinished(ctx context.Context, engine repository.Engine, repo int) error {
	info, err := repository.ReadInfo(ctx, engine, repo)
	if err != nil {
		return err
	}
	dirs, err := filepath.Glob(filepath.Join(repository.LocalDir(del.n), del.n.State.ClusterID, "backup", pgbackrest.Stanza, "[0-9]*[FI]"))
	for _, dir := range dirs {
		_, manifestErr := os.Lstat(filepath.Join(dir, "backup.manifest"))
		if decideUnfinished(filepath.Base(dir), manifestErr, info.Backups) {
			err = errors.Join(err, fsx.RemoveAll(dir))
		}
	}
	return err
}

// decideUnfinished requires two signs that a backup never finished: it has no manifest, and no listed backup is or needs it.
func decideUnfinished(label string, manifestErr error, listed []pgbackrest.Backup) bool {
	isNeeded := slices.ContainsFunc(listed, func(b pgbackrest.Backup) bool { return isOrNeeds(b, label) })
	return errors.Is(manifestErr, os.ErrNotExist) && !isNeeded
}
