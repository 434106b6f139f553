package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"pgha/internal/base/pgdata"
	"pgha/internal/pg/pgbackrest"
)

// A replay copies some databases from the files of their template, which is wrong while those files are ahead of the replay: see
// pgdata.CopySearch. That is so until the end of the backup, and again after an interruption.

// listDatabaseDirs returns the date of each database's file PG_VERSION. A replay that creates or copies the database changes it.
func listDatabaseDirs(dataDir string) map[string]time.Time {
	dates, files := map[string]time.Time{}, os.DirFS(dataDir)
	for _, pattern := range []string{"base/*", "pg_tblspc/*/PG_*/*"} {
		dirs, _ := fs.Glob(files, pattern) // the pattern is valid
		for _, dir := range dirs {
			dates[dir] = time.Time{} // a copy of a deleted template is empty
			if info, err := fs.Stat(files, dir+"/PG_VERSION"); err == nil {
				dates[dir] = info.ModTime()
			}
		}
	}
	return dates
}

// hasNewDatabaseDir takes two results of listDatabaseDirs.
func hasNewDatabaseDir(before, after map[string]time.Time) bool {
	for dir, date := range after {
		if former, existed := before[dir]; !existed || !former.Equal(date) {
			return true
		}
	}
	return false
}

// findMiscopied describes the restored databases that have wrong rows because of this backup, or returns "".
// It fetches the backup's WAL a second time, but only if the replay has created a database.
func (r *recovery) findMiscopied(ctx context.Context, s *scratchServer, plan recoveryPlan, c candidate) (string, error) {
	if !hasNewDatabaseDir(r.restoredDatabases, listDatabaseDirs(r.dataDir())) {
		return "", nil
	}
	scratch := plan.openWAL(c, r.dataDir()).path()
	wrong, err := pgbackrest.FindWrongCopies(ctx, c.Backup, plan.segmentSize, scratch, func(name string) error {
		err := plan.engine.GetFor(ctx, r.dataDir(), c.Repo, name, scratch)
		if err != nil && plan.engine.GetFor(ctx, r.dataDir(), pgbackrest.AnyRepo, name, scratch) == nil {
			return nil
		}
		return err
	})
	if err != nil {
		return "", fmt.Errorf("pgha could not check whether a database was copied during the backup; repeat the restore: %w", err)
	}
	var problems []string
	slices.Sort(wrong)
	for _, oid := range slices.Compact(wrong) {
		names, err := s.queryColumn(ctx, fmt.Sprint("SELECT datname::text FROM pg_database WHERE oid = ", oid))
		if err != nil {
			return "", err
		}
		for _, name := range names { // none if it was dropped before the target
			problems = append(problems, fmt.Sprintf("database %q was copied or moved during the backup %s, and may have wrong rows", name, c.Label))
		}
	}
	return joinWarnings(problems...), nil
}

// checkRestart returns an error if an interrupted replay must not continue from its last restartpoint.
func (r *recovery) checkRestart(ctx context.Context) error {
	replay, err := pgdata.PendingReplay(r.dataDir())
	if err != nil {
		return err
	}
	search, err := replay.Search(ctx, r.dataDir())
	if err == nil && len(search.Wrong) > 0 {
		return errors.New("the replay cannot continue, because it would copy a database a second time: repeat the restore")
	}
	return err
}
