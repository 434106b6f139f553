package settings

import (
	"encoding/json"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/ops/backup/dates"
)

// Package recovery calls these methods when it starts a new generation of the cluster, as after the loss of the quorum. They use only
// the cached settings, and so work on a fenced node.

// HasExternalRepository reports whether hosts outside the cluster can reach its repository.
func (c *Cache) HasExternalRepository() bool {
	v, _ := c.Get()
	return v.IsOnWithExternalRepo()
}

// RestartWindowOps returns the etcd writes for data that has left the archive's history: the restorable period begins again, with
// a full backup.
func (c *Cache) RestartWindowOps() ([]clientv3.Op, error) {
	v, _ := c.Get()
	v.Since = dates.Now(c.n).UTC().Truncate(time.Second)
	v.MovedAt = v.Since
	return c.replaceSettingsOps(v)
}

// DetachOps returns the etcd writes that turn backups off, and delete the address, key and passphrase of every repository.
func (c *Cache) DetachOps() ([]clientv3.Op, error) { return c.replaceSettingsOps(Stored{}) }

func (c *Cache) replaceSettingsOps(v Stored) ([]clientv3.Op, error) {
	s, err := v.Encrypt(*c.n.EncryptionKey, c.n.State.ClusterID)
	if err != nil {
		return nil, err
	}
	value, err := json.Marshal(s)
	if err != nil {
		return nil, fmt.Errorf("encode the backup settings: %w", err)
	}
	return []clientv3.Op{clientv3.OpPut(c.EtcdKey(KeySettings), string(value)), clientv3.OpDelete(c.EtcdKey(KeyStatus))}, nil
}

// SettingsRevision changes with the backup settings.
func (c *Cache) SettingsRevision() int64 {
	_, rev := c.Get()
	return rev
}
