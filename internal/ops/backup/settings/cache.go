package settings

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

// Cache is this node's copy of the settings, in memory and on disk. It also writes the settings and the status to etcd.
type Cache struct {
	n *node.Node

	mu         sync.Mutex
	ciphertext []byte
	value      Stored
	rev        int64 // of the etcd key
}

// NewCache returns an empty Cache, in which backups are off.
func NewCache(n *node.Node) *Cache { return &Cache{n: n} }

// Files manages the files that depend on the settings.
type Files interface {
	// MakeDirs creates the directory in which the settings are saved.
	MakeDirs() error
	// RemoveForgottenConfigs deletes the files of the repositories that the settings no longer name.
	RemoveForgottenConfigs(Stored) error
}

// Get returns the cached settings and the revision of their key in etcd.
func (c *Cache) Get() (Stored, int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.value, c.rev
}

// Set replaces the cached settings until the next [Cache.Refresh], and stores nothing. Tests use it in place of etcd.
func (c *Cache) Set(v Stored) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.value = v
}

// Load reads the settings from disk. WAL must be archived from the start, even without a quorum.
func (c *Cache) Load() error {
	var s Encrypted
	err := fsx.ReadJSON(c.n.Paths.BackupSettings(), &s)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return c.cacheSettings(s, 0)
}

// cacheSettings decrypts s into memory. rev is 0 for the copy from disk.
func (c *Cache) cacheSettings(s Encrypted, rev int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if bytes.Equal(s.Sealed, c.ciphertext) {
		c.rev = rev
		return nil
	}
	v, err := s.Decrypt(*c.n.EncryptionKey, c.n.State.ClusterID)
	if err != nil {
		return err
	}
	c.ciphertext, c.value, c.rev = s.Sealed, v, rev
	return nil
}

// Refresh reads the backup status into w and, on a data node, adopts the cluster's settings.
func (c *Cache) Refresh(ctx context.Context, store *cluster.Reader, w *node.World, files Files) error {
	if err := loadStatus(ctx, store, w); err != nil {
		return err
	}
	if c.n.EncryptionKey == nil {
		return nil // a witness cannot read the settings
	}
	var s Encrypted
	rev, found, err := store.Value(ctx, KeySettings, &s)
	if err != nil {
		return err
	}
	if !found {
		return c.forgetSettings()
	}
	return c.adoptSettings(s, rev, files)
}

// forgetSettings deletes this node's copies of the settings.
func (c *Cache) forgetSettings() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ciphertext == nil {
		return nil
	}
	c.ciphertext, c.value, c.rev = nil, Stored{}, 0
	return os.RemoveAll(c.n.Paths.BackupSettings())
}

// adoptSettings updates this node's copies of the settings. If s is unreadable, the node keeps the previous ones.
func (c *Cache) adoptSettings(s Encrypted, rev int64, files Files) error {
	before, _ := c.Get()
	err := c.cacheSettings(s, rev)
	c.n.Problem(api.CodeBackupSettings, err)
	if err != nil {
		return nil // the rest of the cluster's state is good
	}
	after, _ := c.Get()
	if _, err := os.Stat(c.n.Paths.BackupSettings()); err == nil && after == before {
		return nil // the copy on disk is current
	}
	return errors.Join(c.saveSettings(s, files), files.RemoveForgottenConfigs(after))
}

// saveSettings writes the file that [Cache.Load] reads.
func (c *Cache) saveSettings(s Encrypted, files Files) error {
	if err := files.MakeDirs(); err != nil {
		return err
	}
	return fsx.WriteJSON(c.n.Paths.BackupSettings(), s, 0o600)
}

// Fetch reads the settings with a quorum, because the cache may predate the last command. rev is 0 if none were ever stored.
func (c *Cache) Fetch(ctx context.Context) (v Stored, rev int64, err error) {
	store, err := c.n.Store()
	if err != nil {
		return v, 0, err
	}
	var s Encrypted
	rev, found, err := store.Value(ctx, KeySettings, &s)
	if err != nil || !found {
		return v, 0, err
	}
	v, err = s.Decrypt(*c.n.EncryptionKey, c.n.State.ClusterID)
	return v, rev, err
}

// Put stores v if the key is still at rev, so that concurrent changes are detected.
func (c *Cache) Put(ctx context.Context, v Stored, rev int64) error {
	before, _, err := c.Fetch(ctx) // if this is newer than rev, the swap fails
	if err != nil {
		return err
	}
	v.Former = DecideFormer(before, v)
	s, err := v.Encrypt(*c.n.EncryptionKey, c.n.State.ClusterID)
	if err != nil {
		return err
	}
	value, err := json.Marshal(s)
	if err != nil {
		return fmt.Errorf("encode the backup settings: %w", err)
	}
	key := c.EtcdKey(KeySettings)
	unchanged := []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(key), "=", rev)}
	_, done, err := cluster.CompareAndSwap(ctx, c.n.Etcd, cluster.SwapTimeout, unchanged, clientv3.OpPut(key, string(value)))
	if err != nil {
		return fmt.Errorf("store the backup settings: %w", err)
	}
	if !done {
		return cluster.Errorf(cluster.CodeConflict, "the backup settings were changed concurrently: check pgha backup, then repeat")
	}
	c.n.Wake()
	return nil
}

// EtcdKey returns the full name of a key below the cluster's prefix.
func (c *Cache) EtcdKey(name string) string {
	return cluster.NewStore(nil, c.n.State.ClusterID).Prefix() + name
}

// KeyExpiry returns when the repository's access key expires, or zero if it states no expiry.
func (c *Cache) KeyExpiry() time.Time {
	v, _ := c.Get()
	if !v.On {
		return time.Time{}
	}
	return v.Secrets.Key.Expiry()
}

// ArchiveCommand returns archive_command, or "" while backups are off. It applies even before pgBackRest is set up, so that
// PostgreSQL retains WAL meanwhile. parameters are the cluster's PostgreSQL settings.
func (c *Cache) ArchiveCommand(parameters map[string]string) string {
	switch v, _ := c.Get(); {
	case !v.On:
		return ""
	case v.Default && overridesArchiving(parameters):
		return "" // the default backups yield to the operator's own archiver
	case v.Paused:
		return patroni.NoopArchiveCommand
	}
	return pgbackrest.PushCommand(c.n.Paths.BackupConf())
}

// IsArchiving reports whether backups are on and archiving is not suspended.
func (c *Cache) IsArchiving() bool {
	v, _ := c.Get()
	return v.On && !v.Paused
}

// IsSet reports whether the cluster has ever stored backup settings.
func (c *Cache) IsSet() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.ciphertext) > 0
}
