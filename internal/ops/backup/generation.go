package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/node/selffence"
	"pgha/internal/pg/pgbackrest"
)

// These methods serve the start of a generation. They need no quorum, and work on a fenced node.

// HasExternalRepository reports whether hosts outside the cluster can reach its repository.
func (m *Manager) HasExternalRepository() bool {
	v, _ := m.settings.get()
	return v.On && v.Settings.Store != ""
}

// StoredGenerations returns the generations that have a recovery bundle in the external repository.
func (m *Manager) StoredGenerations(ctx context.Context, r pgbackrest.Runner) (all []selffence.Generation, err error) {
	bundles, _, err := m.readBundles(ctx, r, nil)
	for _, bundle := range bundles {
		all = append(all, bundle.Generation)
	}
	return all, err
}

// RestartWindowOps returns the etcd writes for data that has left the archive's history: the restorable period begins again, with
// a full backup.
func (m *Manager) RestartWindowOps() ([]clientv3.Op, error) {
	v, _ := m.settings.get()
	v.Since = correctedNow(m.n).UTC().Truncate(time.Second)
	v.MovedAt = v.Since
	return m.replaceSettingsOps(v)
}

// DetachOps returns the etcd writes that turn backups off, and delete the address, key and passphrase of every repository.
func (m *Manager) DetachOps() ([]clientv3.Op, error) { return m.replaceSettingsOps(storedSettings{}) }

func (m *Manager) replaceSettingsOps(v storedSettings) ([]clientv3.Op, error) {
	s, err := v.encrypt(*m.n.EncryptionKey, m.n.State.ClusterID)
	if err != nil {
		return nil, err
	}
	value, err := json.Marshal(s)
	if err != nil {
		return nil, fmt.Errorf("encode the backup settings: %w", err)
	}
	return []clientv3.Op{clientv3.OpPut(m.etcdKey(KeySettings), string(value)), clientv3.OpDelete(m.etcdKey(KeyStatus))}, nil
}

// SettingsRevision changes with the backup settings.
func (m *Manager) SettingsRevision() int64 {
	_, rev := m.settings.get()
	return rev
}
