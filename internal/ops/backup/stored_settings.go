package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/integrity"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// Keys in etcd, below the cluster's prefix.
const (
	// KeySettings holds the settings and secrets. They are encrypted, so that write access to etcd without the data nodes' key
	// cannot redirect WAL.
	KeySettings = "backup"
	// KeyStatus holds the result of the last repository scan, which every node can display.
	KeyStatus = "backups"
)

// storedSettings is the cluster's persistent backup configuration.
type storedSettings struct {
	On       bool     `json:"on"`
	Settings Settings `json:"settings"`
	// Secrets are retained while backups are off, because a repository's passphrase never changes.
	Secrets Secrets `json:"secrets"`
	// Disks are the nodes with a node-local repository, in the order of the repository numbers, starting at 1.
	Disks [localRepoCount]string `json:"disks,omitzero"`
	// RemoteDisks is the value of Disks before the last site move.
	RemoteDisks [localRepoCount]string `json:"remote_disks,omitzero"`
	// MovedAt equals Since if a site move or the end of a suspension, and not pgha backup on, began the archiving.
	MovedAt time.Time `json:"moved_at,omitzero"`
	// Since is the start of uninterrupted archiving to this repository. Older backups cannot be restored to a later time.
	Since time.Time `json:"since"`
	// Default is true if backups were enabled automatically; see [Manager.conflictsWithArchiver].
	Default bool `json:"default,omitempty"`
	// Paused is true while WAL is deleted unarchived, because a repository outage nearly filled the disk.
	Paused bool `json:"paused,omitempty"`
	// KeyShown is when the recovery key for these settings was shown.
	KeyShown time.Time `json:"key_shown,omitzero"`
	// Former are the repositories used before this one, newest first. [Manager.putSettings] maintains the list.
	Former [maxFormerRepos]location `json:"former,omitzero"`
}

// encryptedSettings is the format in etcd, and on disk for a start without a quorum.
type encryptedSettings struct {
	Sealed ops.Sealed[storedSettings] `json:"sealed"`
}

func (s storedSettings) encrypt(key cluster.SealingKey, clusterID string) (encryptedSettings, error) {
	data, err := ops.Seal(key, clusterID, KeySettings, s)
	return encryptedSettings{data}, err
}

func (s encryptedSettings) decrypt(key cluster.SealingKey, clusterID string) (v storedSettings, err error) {
	v, err = s.Sealed.Open(key, clusterID, KeySettings)
	if err != nil {
		return v, fmt.Errorf("read the backup settings: %w", err)
	}
	return v, nil
}

// settingsCache is this node's in-memory copy of the settings.
type settingsCache struct {
	mu         sync.Mutex
	ciphertext []byte
	value      storedSettings
	rev        int64 // of the etcd key
}

func (c *settingsCache) get() (storedSettings, int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.value, c.rev
}

// set replaces the cached settings until the next [Manager.Refresh], and stores nothing. Tests use it in place of etcd.
func (c *settingsCache) set(v storedSettings) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.value = v
}

// Load reads the settings from disk. WAL must be archived from the start, even without a quorum.
func (m *Manager) Load() error {
	var s encryptedSettings
	err := fsx.ReadJSON(m.n.Paths.BackupSettings(), &s)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return m.cacheSettings(s, 0)
}

func (m *Manager) cacheSettings(s encryptedSettings, rev int64) error {
	m.settings.mu.Lock()
	defer m.settings.mu.Unlock()
	if bytes.Equal(s.Sealed, m.settings.ciphertext) {
		m.settings.rev = rev
		return nil
	}
	v, err := s.decrypt(*m.n.EncryptionKey, m.n.State.ClusterID)
	if err != nil {
		return err
	}
	m.settings.ciphertext, m.settings.value, m.settings.rev = s.Sealed, v, rev
	return nil
}

// Refresh reads the backup status into w and, on a data node, adopts the cluster's settings.
func (m *Manager) Refresh(ctx context.Context, store *cluster.Reader, w *node.World) error {
	if err := loadStatus(ctx, store, w); err != nil {
		return err
	}
	if m.n.EncryptionKey == nil {
		return nil
	}
	var s encryptedSettings
	rev, found, err := store.Value(ctx, KeySettings, &s)
	if err != nil {
		return err
	}
	if !found {
		return m.forgetSettings()
	}
	return m.adoptSettings(s, rev)
}

func loadStatus(ctx context.Context, store *cluster.Reader, w *node.World) error {
	var status *api.Backups // stays nil without the key
	if _, _, err := store.Value(ctx, KeyStatus, &status); err != nil {
		return err
	}
	var evidence pgbackrest.Evidence
	if _, _, err := store.Value(ctx, integrity.KeyEvidence, &evidence); err != nil {
		return err
	}
	w.Backups, w.Evidence = status, evidence
	return nil
}

// forgetSettings deletes this node's copies of the settings.
func (m *Manager) forgetSettings() error {
	m.settings.mu.Lock()
	defer m.settings.mu.Unlock()
	if m.settings.ciphertext == nil {
		return nil
	}
	m.settings.ciphertext, m.settings.value, m.settings.rev = nil, storedSettings{}, 0
	return os.RemoveAll(m.n.Paths.BackupSettings())
}

// adoptSettings updates this node's copies of the settings. If s is unreadable, the node keeps the previous ones.
func (m *Manager) adoptSettings(s encryptedSettings, rev int64) error {
	before, _ := m.settings.get()
	err := m.cacheSettings(s, rev)
	m.n.Problem(api.CodeBackupSettings, err)
	if err != nil {
		return nil // the rest of the cluster's state is good
	}
	after, _ := m.settings.get()
	if _, err := os.Stat(m.n.Paths.BackupSettings()); err == nil && after == before {
		return nil
	}
	return errors.Join(m.saveSettings(s), m.removeForgottenConfigs(after))
}

// saveSettings writes the file that [Manager.Load] reads.
func (m *Manager) saveSettings(s encryptedSettings) error {
	if err := m.makeDirs(); err != nil {
		return err
	}
	return fsx.WriteJSON(m.n.Paths.BackupSettings(), s, 0o600)
}

// fetchSettings does a quorum read, because the cache may predate the last command.
func (m *Manager) fetchSettings(ctx context.Context) (v storedSettings, rev int64, err error) {
	store, err := m.n.Store()
	if err != nil {
		return v, 0, err
	}
	var s encryptedSettings
	rev, found, err := store.Value(ctx, KeySettings, &s)
	if err != nil || !found {
		return v, 0, err
	}
	v, err = s.decrypt(*m.n.EncryptionKey, m.n.State.ClusterID)
	return v, rev, err
}

// putSettings stores v if the key is still at rev, so that concurrent changes are detected.
func (m *Manager) putSettings(ctx context.Context, v storedSettings, rev int64) error {
	before, _, err := m.fetchSettings(ctx) // if this is newer than rev, the swap fails
	if err != nil {
		return err
	}
	v.Former = decideFormer(before, v)
	s, err := v.encrypt(*m.n.EncryptionKey, m.n.State.ClusterID)
	if err != nil {
		return err
	}
	value, err := json.Marshal(s)
	if err != nil {
		return fmt.Errorf("encode the backup settings: %w", err)
	}
	key := m.etcdKey(KeySettings)
	unchanged := []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(key), "=", rev)}
	_, done, err := cluster.CompareAndSwap(ctx, m.n.Etcd, cluster.SwapTimeout, unchanged, clientv3.OpPut(key, string(value)))
	if err != nil {
		return fmt.Errorf("store the backup settings: %w", err)
	}
	if !done {
		return cluster.Errorf(cluster.CodeConflict, "the backup settings were changed concurrently: check pgha backup, then repeat")
	}
	m.n.Wake()
	return nil
}

func (m *Manager) etcdKey(name string) string {
	return cluster.NewStore(nil, m.n.State.ClusterID).Prefix() + name
}

// Settings returns the cached settings and secrets, and whether backups are enabled.
func (m *Manager) Settings() (s Settings, secrets Secrets, on bool) {
	v, _ := m.settings.get()
	return v.Settings, v.Secrets, v.On
}

// KeyExpiry returns when the repository's access key expires, or zero if it states no expiry.
func (m *Manager) KeyExpiry() time.Time {
	_, secrets, on := m.Settings()
	if !on {
		return time.Time{}
	}
	return secrets.Key.Expiry()
}

// ArchiveCommand returns archive_command, or "" while backups are off. It applies even before pgBackRest is set up, so that
// PostgreSQL retains WAL meanwhile. parameters are the cluster's PostgreSQL settings.
func (m *Manager) ArchiveCommand(parameters map[string]string) string {
	switch v, _ := m.settings.get(); {
	case !v.On, v.Default && overridesArchiving(parameters):
		return ""
	case v.Paused:
		return patroni.NoopArchiveCommand
	}
	return pgbackrest.PushCommand(m.n.Paths.BackupConf())
}
