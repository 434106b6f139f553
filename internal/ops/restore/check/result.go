package check

import (
	"context"
	"encoding/json"
	"fmt"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Key is the etcd key of the last restore check, relative to the cluster prefix.
const Key = "restore-check"

// CarryOver adds to a result what remains true of the last one, which may be nil. Only a check that reads intact data ends damage.
func CarryOver(last *api.RestoreCheck, c api.RestoreCheck) api.RestoreCheck {
	wasDamaged := last != nil && last.Damaged
	if wasDamaged && c.Problem == "" && c.FilesOnly != "" {
		c.Problem = "an earlier check found damaged data, and no restore was tested since: " + c.FilesOnly
	}
	if c.Problem != "" {
		c.LastWhole = last.Whole()
		c.Damaged = c.Damaged || wasDamaged
	}
	return c
}

// Save stores the result of a check in etcd.
func Save(ctx context.Context, n *node.Node, c api.RestoreCheck) error {
	value, err := json.Marshal(c)
	if err != nil {
		return fmt.Errorf("encode restore check: %w", err)
	}
	err = ops.RetryEtcd(ctx, func(ctx context.Context) error { // the check may have taken hours
		client, err := n.Etcd()
		if err != nil {
			return err
		}
		_, err = client.Put(ctx, cluster.NewStore(nil, n.State.ClusterID).Prefix()+Key, string(value))
		return err
	})
	if err != nil {
		return fmt.Errorf("store restore check: %w", err)
	}
	n.Wake()
	return nil
}

// Last returns the last restore check, or nil if there was none.
func Last(ctx context.Context, n *node.Node) (*api.RestoreCheck, error) {
	store, err := n.Store()
	if err != nil {
		return nil, err
	}
	return readCheck(ctx, &store.Reader)
}

// Load adds the last restore check to the backup status in w.
func Load(ctx context.Context, store *cluster.Reader, w *node.World) error {
	if w.Backups == nil {
		return nil
	}
	var err error
	w.Backups.Check, err = readCheck(ctx, store)
	return err
}

func readCheck(ctx context.Context, store *cluster.Reader) (*api.RestoreCheck, error) {
	var c api.RestoreCheck
	if _, ok, err := store.Value(ctx, Key, &c); err != nil || !ok {
		return nil, err
	}
	return &c, nil
}

// Saved returns the last restore check in a cluster's saved etcd keys, or nil.
func Saved(ctx context.Context, keys *cluster.Reader) *api.RestoreCheck {
	var c api.RestoreCheck
	if _, ok, err := keys.Value(ctx, Key, &c); err != nil || !ok {
		return nil
	}
	return &c
}
