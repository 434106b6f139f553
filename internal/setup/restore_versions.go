package setup

import (
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/node/install"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// With --store-time, a restore reads an earlier state of a repository on versioned storage. The present state may be empty, partly
// deleted or overwritten, so the restored cluster cannot continue it. The cluster gets a new repository beside it, and the old one
// stays unchanged for another attempt.

// maxArchivePause is well above the two minutes in which a running cluster archives at least one WAL file.
const maxArchivePause = 5 * time.Minute

// atStoreTime returns the runner that reads the state to restore.
func (r *restoreRun) atStoreTime(ctx context.Context, present pgbackrest.Runner, repo int) (pgbackrest.Runner, error) {
	if r.StoreTime.IsZero() {
		return present, nil
	}
	store, err := pgbackrest.ParseStore(r.Key.Store)
	if err != nil {
		return present, err
	}
	if err := store.CheckVersionsReadable(pgbackrest.InstalledRelease(ctx)); err != nil {
		return present, fmt.Errorf("--store-time: %w", err)
	}
	if !r.Clone {
		store.Path = path.Join(store.Path, "restored-"+time.Now().UTC().Format("20060102T150405"))
		r.newStore = store.String()
	}
	return present.AsOf(repo, r.StoreTime)
}

// adviseStoreTime adds a remedy to the error about a repository whose files may have been deleted or overwritten.
func (r *restoreRun) adviseStoreTime(err error) error {
	if failure, ok := errors.AsType[*pgbackrest.Error](err); ok && !failure.IsUnreadable() {
		return err
	}
	if store, invalid := pgbackrest.ParseStore(r.Key.Store); invalid != nil || !store.Kind.IsObjectStorage() {
		return err
	}
	if r.StoreTime.IsZero() {
		return fmt.Errorf("%w\nIf the backups were deleted or overwritten and the storage keeps versions, "+
			"add --store-time with a time before that: pgha help deleted-backups", err)
	}
	return fmt.Errorf("%w\nThis is the repository as of %s. --store-time must be after a backup and before the deletion, "+
		"and the storage must still have the versions of that time", err, r.StoreTime.Format(utcLayout))
}

// adviseAccessKey adds a remedy to the storage's refusal of the access key.
func (r *restoreRun) adviseAccessKey(err error) error {
	if r.StoreTime.IsZero() {
		return fmt.Errorf("%w. Give a valid access key with --key-file FILE", err)
	}
	return fmt.Errorf("%w. Give an access key that may also list and read versions with --key-file FILE: pgha help deleted-backups", err)
}

// describeStoreTime returns the plan's lines about --store-time.
func (r *restoreRun) describeStoreTime(lastArchived time.Time) (lines []string) {
	if r.StoreTime.IsZero() {
		return nil
	}
	lines = append(lines, "the repository is read as it was at "+r.StoreTime.Format(utcLayout)+", and is not changed")
	if pause := r.StoreTime.Sub(lastArchived); pause > maxArchivePause {
		lines = append(lines, fmt.Sprintf("warning: its last WAL is %s older than that: unless the cluster had stopped, "+
			"later WAL may have been deleted already, and an earlier --store-time restores more", pause.Round(time.Second)))
	}
	if r.newStore != "" {
		lines = append(lines, "note: new backups go to "+r.newStore+": save the new recovery key afterwards, with pgha backup key",
			"warning: the old hosts cannot detect this restore and would accept writes: destroy them, or run pgha reset there")
	}
	return lines
}

// createNewRepository prepares r.newStore for the restored database, so that it accepts WAL from the first start.
func (r *restoreRun) createNewRepository(ctx context.Context) error {
	user, err := host.Credential(patroni.OSUser)
	if err != nil {
		return err
	}
	key, err := r.Key.WithSAS(ctx, r.Paths.Etc)
	if err != nil {
		return err
	}
	key.Store = r.newStore
	dir := filepath.Join(r.dir, "new")
	if err := fsx.MakeDir(dir, 0o711, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return err
	}
	engine, _, err := key.OpenRepository(dir, install.DefaultDataDir(r.Paths, r.target.Major), &user)
	if err != nil {
		return err
	}
	if err := engine.CreateStanzaOffline(ctx); err != nil {
		return fmt.Errorf("create the new repository in %s: %w", r.newStore, err)
	}
	return nil
}
