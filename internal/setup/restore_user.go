package setup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"pgha/internal/base/host"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// adoptRepositoryUID creates the user postgres with the UID that owns a directory repository, which no other user can read.
// The package would take the next free UID, which depends on the order of installation. A failure is only a warning, because the share
// may admit any UID. 0 means that there is no such owner.
func (s *Setup) adoptRepositoryUID(ctx context.Context, uid uint32) {
	if uid == 0 {
		return
	}
	if err := s.sys.ensurePostgresUID(ctx, uid); err != nil {
		s.Progress("warning: the backups belong to UID %d, so this node cannot use them on NFS (%v): "+
			"see pgha help the-uid-on-a-shared-directory", uid, err)
		return
	}
	s.Progress("using the user %s with UID %d, which owns the backups", patroni.OSUser, uid)
}

// ensurePostgresUID leaves existing users unchanged.
func ensurePostgresUID(ctx context.Context, uid uint32) error {
	if host.IsUserFree(patroni.OSUser, uid) {
		return host.CreatePostgresUser(ctx, uid)
	}
	existing, err := host.Credential(patroni.OSUser)
	switch {
	case err != nil:
		return errors.New("another user has that UID here")
	case existing.Uid != uid:
		return fmt.Errorf("%s has UID %d here", patroni.OSUser, existing.Uid)
	}
	return nil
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
