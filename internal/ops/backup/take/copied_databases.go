package take

import (
	"context"
	"path/filepath"

	"pgha/internal/ops/backup/archiving"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/integrity"
	"pgha/internal/pg/pgbackrest"
)

// databaseVersionsSQL returns a text that changes when the creation or the move of a database commits.
const databaseVersionsSQL = `SELECT string_agg(oid || ':' || xmin, ' ' ORDER BY oid) FROM pg_database`

// walFetcher is implemented by [pgbackrest.Runner].
type walFetcher interface {
	Get(ctx context.Context, repo int, name, to string) error
}

// readDatabaseVersions asks the primary, because a replica may be behind the backup. It returns "" after an error.
func (t *Taker) readDatabaseVersions(ctx context.Context) (versions string) {
	primary, err := t.n.Member(t.n.World().View.Leader)
	if err != nil {
		return ""
	}
	conn, err := t.n.ConnectPostgres(ctx, primary, "postgres")
	if err != nil {
		return ""
	}
	defer func() { _ = conn.Close(ctx) }()
	_ = conn.QueryRow(ctx, databaseVersionsSQL).Scan(&versions) // an error leaves it empty
	return versions
}

// checkCopiedDatabases makes the newest backup suspect if its restore would get a database wrong. The scheduler then replaces it,
// and nothing expires in its favour. before is the result of readDatabaseVersions at the backup's start: it usually saves reading the
// backup's WAL. A restore makes the same check, in case this one is interrupted.
func (t *Taker) checkCopiedDatabases(ctx context.Context, engine repository.Engine, repo int, before string) error {
	fetcher, ok := engine.(walFetcher)
	if !ok {
		return nil
	}
	if before != "" && before == t.readDatabaseVersions(ctx) {
		return nil // no database was created or moved during the backup
	}
	info, err := repository.ReadInfo(ctx, engine, repo)
	if err != nil || len(info.Backups) == 0 {
		return err
	}
	newest := info.Backups[len(info.Backups)-1]
	scratch := filepath.Join(t.n.Paths.BackupRun(), "checked-wal")
	get := func(name string) error { return fetcher.Get(ctx, repo, name, scratch) }
	wrong, err := pgbackrest.FindWrongCopies(ctx, newest, archiving.SegmentSize(t.n.Config.Postgres.DataDir), scratch, get)
	cause := pgbackrest.CopiedDatabase
	switch {
	case err != nil:
		t.n.Log.Warn("cannot check whether a database was copied during the backup", "backup", newest.Label, "err", err)
		cause = pgbackrest.UncheckedCopy
	case len(wrong) == 0:
		return nil
	}
	found := pgbackrest.Evidence{pgbackrest.SuspectBackup(cause, newest)}
	return integrity.RecordEvidence(ctx, t.n, found.Dated(dates.Now(t.n)))
}
