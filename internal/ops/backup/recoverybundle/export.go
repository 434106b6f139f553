package recoverybundle

import (
	"context"
	"errors"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
)

// ExportRecoveryKey returns the recovery key and refreshes the bundle, so that the key restores the current state.
func (k *Keeper) ExportRecoveryKey(ctx context.Context) (out api.BackupKey, err error) {
	if err := k.n.RequireDataNode("has no key to the repository"); err != nil {
		return out, err
	}
	if _, err := k.n.Store(); err != nil {
		return out, err // without etcd, the cached settings may be stale
	}
	v, rev := k.settings.Get()
	if !v.On {
		return out, cluster.Errorf(cluster.CodeConflict, "backups are off, so there is no recovery key: pgha backup on STORE")
	}
	key, err := k.recoveryKey(v)
	if err != nil {
		return out, err
	}
	out = api.BackupKey{Key: key.String(), Cluster: k.n.State.ClusterName, ClusterID: k.n.State.ClusterID, Store: v.Settings.Store}
	v.KeyShown = time.Now().UTC().Truncate(time.Second)
	if err := k.settings.Put(ctx, v, rev); err != nil {
		return api.BackupKey{}, err
	}
	if published := k.n.World().Backups; published != nil {
		status := *published
		status.KeyShown = v.KeyShown
		k.settings.TryPublishStatus(ctx, status)
	}
	// Last, so that the bundle records that the key was shown.
	if err := k.refreshBundle(ctx); err != nil {
		out.Problem = err.Error()
	}
	k.n.Event(api.EventSecrets, "", api.ActorPgha, "the recovery key of the backups was shown on %s", k.n.Config.Name)
	return out, nil
}

// recoveryKey returns the key of the repository in v.
func (k *Keeper) recoveryKey(v settings.Stored) (RecoveryKey, error) {
	state, err := k.bundleKey()
	if v.Settings.Store == "" {
		return RecoveryKey{Store: directoryStore(repository.LocalDir(k.n)), ClusterID: k.n.State.ClusterID, State: state, Local: true}, err
	}
	return RecoveryKey{Store: v.Settings.Store, ClusterID: k.n.State.ClusterID, Secrets: v.Secrets, State: state}, err
}

// refreshBundle stores the recovery bundle, and fails if there is no backup to restore with it.
func (k *Keeper) refreshBundle(ctx context.Context) error {
	engine, repo := k.repos.Engine()
	if engine == nil {
		return errors.New("backups are off on this node")
	}
	if repo == 0 {
		return nil // this node has no repository; those with one refresh their own bundles
	}
	info, err := repository.ReadInfo(ctx, engine, repo)
	if err != nil {
		return err
	}
	if len(info.Backups) == 0 {
		return errors.New("there is no backup yet: pgha backup now")
	}
	return k.Store(ctx, engine, repo)
}
