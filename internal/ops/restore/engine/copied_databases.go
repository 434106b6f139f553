package engine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"time"

	"pgha/internal/base/pgdata"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/selection"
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

// findNewDatabases takes two results of listDatabaseDirs, and returns the OIDs of the databases that were created or moved in between.
func findNewDatabases(before, after map[string]time.Time) (oids []uint32) {
	for dir, date := range after {
		oid, err := strconv.ParseUint(path.Base(dir), 10, 32) // fails for pgsql_tmp
		if former, existed := before[dir]; err == nil && (!existed || !former.Equal(date)) {
			oids = append(oids, uint32(oid))
		}
	}
	slices.Sort(oids)
	return slices.Compact(oids)
}

// findMiscopied describes the restored databases that have wrong rows because of this backup, or returns "".
// It fetches the backup's WAL a second time, but only if the replay has created a database.
func (r *Recovery) findMiscopied(ctx context.Context, s *Server, plan selection.Plan, c selection.Candidate) (string, error) {
	created := findNewDatabases(r.restoredDatabases, listDatabaseDirs(r.DataDir()))
	if len(created) == 0 {
		return "", nil
	}
	scratch := plan.OpenWAL(c, r.DataDir()).Path()
	wrong, err := pgbackrest.FindWrongCopies(ctx, c.Backup, plan.SegmentSize, scratch, func(name string) error {
		err := plan.Repository.GetFor(ctx, r.DataDir(), c.Repo, name, scratch)
		if err != nil && plan.Repository.GetFor(ctx, r.DataDir(), pgbackrest.AnyRepo, name, scratch) == nil {
			return nil
		}
		return err
	})
	if err != nil {
		return "", fmt.Errorf("pgha could not check whether a database was copied during the backup; repeat the restore: %w", err)
	}
	if len(wrong) == 0 {
		return "", nil
	}
	var problems []string
	for _, oid := range created {
		names, err := s.QueryColumn(ctx, fmt.Sprint("SELECT datname::text FROM pg_database WHERE oid = ", oid))
		if err != nil {
			return "", err
		}
		cause := "was copied or moved"
		if !slices.Contains(wrong, oid) { // any later database may have had a wrong one as its template
			cause = "may stem from one that was copied or moved"
		}
		for _, name := range names { // none if its creation has failed
			problems = append(problems, fmt.Sprintf("database %q %s during the backup %s, and may have wrong rows", name, cause, c.Label))
		}
	}
	return message.JoinWarnings(problems...), nil
}

// checkRestart returns an error if an interrupted replay must not continue from its last restartpoint.
func (r *Recovery) checkRestart(ctx context.Context) error {
	replay, err := pgdata.PendingReplay(r.DataDir())
	if err != nil {
		return err
	}
	search, err := replay.Search(ctx, r.DataDir())
	if err == nil && len(search.Wrong) > 0 {
		return errors.New("the replay cannot continue, because it would copy a database a second time: repeat the restore")
	}
	return err
}
