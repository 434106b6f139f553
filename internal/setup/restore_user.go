package setup

import (
	"context"
	"os"
	"path/filepath"
	"syscall"

	"pgha/internal/base/host"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// createRepositoryOwner creates the user postgres with the UID that owns a directory repository, which no other user can read.
// The package would take the next free UID, which depends on the order of installation. Existing users stay unchanged.
func (r *restoreRun) createRepositoryOwner(ctx context.Context) {
	uid, ok := repositoryOwner(r.Key.Store, r.Key.ClusterID)
	if !ok || !host.IsUserFree(patroni.OSUser, uid) {
		return
	}
	r.Progress("creating the user %s with UID %d, which owns the backups", patroni.OSUser, uid)
	if err := host.CreatePostgresUser(ctx, uid); err != nil {
		r.Progress("warning: %s", err) // the package creates the user instead, and the share may admit any UID
	}
}

// repositoryOwner returns the UID that owns a cluster's backups, if they are in a directory.
func repositoryOwner(location, clusterID string) (uid uint32, ok bool) {
	store, err := pgbackrest.ParseStore(location)
	if err != nil || store.Kind != pgbackrest.Directory {
		return 0, false
	}
	info, err := os.Stat(filepath.Join(store.Path, clusterID))
	if os.IsPermission(err) { // NFS may deny root access to the share's contents
		info, err = os.Stat(store.Path)
	}
	if err != nil {
		return 0, false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, false
	}
	return stat.Uid, true
}
