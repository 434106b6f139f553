package settings

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/integrity"
	"pgha/internal/pg/pgbackrest"
)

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

// TryPublishStatus calls PublishStatus and only logs a failure; the next scan publishes again.
func (c *Cache) TryPublishStatus(ctx context.Context, status api.Backups) {
	if err := c.PublishStatus(ctx, status); err != nil && ctx.Err() == nil {
		c.n.Log.Warn("cannot publish the backup status", "err", err)
	}
}

// PublishStatus writes the backup status to etcd. It discards a scan that started before backups were disabled or suspended.
func (c *Cache) PublishStatus(ctx context.Context, status api.Backups) error {
	status.Check = nil // stored separately
	value, err := json.Marshal(status)
	if err != nil {
		return fmt.Errorf("encode the backup status: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for {
		var unchanged []clientv3.Cmp
		if status.On || status.Awaited {
			v, rev, err := c.Fetch(ctx)
			if err != nil || status.On && (!v.On || v.Paused && !status.Paused) || status.Awaited && rev != 0 {
				return err
			}
			unchanged = []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(c.EtcdKey(KeySettings)), "=", rev)}
		}
		_, done, err := cluster.CompareAndSwap(ctx, c.n.Etcd, cluster.SwapTimeout,
			unchanged, clientv3.OpPut(c.EtcdKey(KeyStatus), string(value)))
		if err != nil {
			return fmt.Errorf("store the backup status: %w", err)
		}
		if done {
			c.n.Wake()
			return nil
		}
	}
}
