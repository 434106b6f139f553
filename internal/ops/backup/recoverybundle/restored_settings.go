package recoverybundle

import (
	"context"
	"errors"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/ops/backup/settings"
)

// WriteRestoredSettings writes the backup settings with which a restored cluster starts (package recovery). keyspace holds the
// lost cluster's settings, encrypted with sealing. edited is true if the operator replaced k's location or access key. gid is the
// PostgreSQL group.
func (k RecoveryKey) WriteRestoredSettings(
	ctx context.Context, paths config.Paths, keyspace *cluster.Reader, sealing cluster.SealingKey, gid int,
	edited bool,
) error {
	var s settings.Encrypted
	_, found, err := keyspace.Value(ctx, settings.KeySettings, &s)
	if err != nil || !found {
		return err
	}
	v, err := s.Decrypt(sealing, k.ClusterID)
	if err != nil {
		return err
	}
	v = k.restoredSettings(v, edited, time.Now().UTC().Truncate(time.Second))
	if s, err = v.Encrypt(sealing, k.ClusterID); err != nil {
		return err
	}
	return errors.Join(fsx.MakeDir(paths.Backup(), 0o750, 0, gid), fsx.WriteJSON(paths.BackupSettings(), s, 0o600))
}

// restoredSettings adapts v for a cluster that was restored with k.
func (k RecoveryKey) restoredSettings(v settings.Stored, edited bool, now time.Time) settings.Stored {
	isCurrentKey := v.Settings.Store == k.Store && v.Secrets == k.Secrets
	switch {
	case k.Local: // the new hosts start repositories of their own, and the copy stays as it is
	case edited: // the recovery key that the operator saved is outdated
		for i, former := range v.Former {
			usesLostIdentity := former.Secrets.Key.IsIdentity() && former.Secrets.Key == v.Secrets.Key
			if usesLostIdentity && k.Secrets.Key.IsIdentity() {
				v.Former[i].Secrets.Key = k.Secrets.Key // the lost VMs' identity is replaced everywhere
			}
		}
		if v.Settings.Store != k.Store || k.Secrets.CA != "" { // a key from 0.6.0 has no CA
			v.Secrets.CA = k.Secrets.CA
		}
		v.Settings.Store, v.Secrets.Key, v.KeyShown = k.Store, k.Secrets.Key, time.Time{}
	case isCurrentKey && v.KeyShown.IsZero(): // the operator has just used the key, and so need not be asked to save it
		v.KeyShown = now
	}
	return v
}
