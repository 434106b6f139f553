package secrets

import (
	"context"
	"os"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// readSecrets reads the secrets from etcd and updates the copy on disk. A witness has none.
func (m *Manager) readSecrets(ctx context.Context, store *cluster.Reader, w *node.World) error {
	if m.n.EncryptionKey == nil {
		return nil
	}
	encrypted, err := store.EncryptedSecrets(ctx)
	if err != nil {
		return err
	}
	secrets, err := cluster.DecryptSecrets(*m.n.EncryptionKey, m.n.State.ClusterID, encrypted)
	if err != nil {
		return err
	}
	w.Secrets = &secrets
	if err := m.writeStatsPassword(secrets.StatsPage); err != nil {
		return err
	}
	old, err := os.ReadFile(m.n.Paths.Secrets())
	if err == nil && string(old) == string(encrypted) {
		return nil
	}
	return fsx.WriteFile(m.n.Paths.Secrets(), encrypted, 0o600, fsx.KeepOwner, fsx.KeepOwner)
}

// writeStatsPassword saves the status page's password for root. It is never printed.
func (m *Manager) writeStatsPassword(password string) error {
	old, err := os.ReadFile(m.n.Paths.StatsPassword())
	if err == nil && string(old) == password+"\n" {
		return nil
	}
	return fsx.WriteFile(m.n.Paths.StatsPassword(), []byte(password+"\n"), 0o600, fsx.KeepOwner, fsx.KeepOwner)
}
