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

// loadStatus reads the published status, and the evidence against suspect backups, into w.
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
	for { // repeats if the settings change between their check and the write
		var unchanged []clientv3.Cmp
		if status.On || status.Awaited {
			v, rev, err := c.Fetch(ctx)
			if err != nil {
				return err
			}
			if isOutdated(status, v, rev) {
				return nil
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

// isOutdated reports whether a status contradicts the settings v, whose revision is 0 if none were ever stored.
func isOutdated(status api.Backups, v Stored, rev int64) bool {
	wereTurnedOff := status.On && !v.On
	wereSuspended := status.On && v.Paused && !status.Paused
	wereConfigured := status.Awaited && rev != 0 // the default backups are no longer awaited
	return wereTurnedOff || wereSuspended || wereConfigured
}
