package ops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// CheckUnlocked returns an error that names the operation which holds the cluster lock, if there is one.
func CheckUnlocked(ctx context.Context, n *node.Node) error {
	holder, err := readLock(ctx, n)
	if err != nil || holder == nil {
		return err
	}
	return holder.refusal()
}

// readLock returns the holder of the cluster lock, or nil. It needs a quorum.
func readLock(ctx context.Context, n *node.Node) (holder *LockInfo, err error) {
	c, err := n.Etcd()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, QuorumTimeout)
	defer cancel()
	lock, err := c.Get(ctx, LockKey(n))
	if err == nil && len(lock.Kvs) > 0 {
		err = json.Unmarshal(lock.Kvs[0].Value, &holder)
	}
	if err != nil {
		return nil, fmt.Errorf("read the cluster lock: %w", err)
	}
	return holder, nil
}

// loadLock tells status about an operation of a node that does not report it.
func (r *Runner) loadLock(ctx context.Context, store *cluster.Reader, w *node.World) error {
	value, err := store.Bytes(ctx, LockKey(r.n))
	var holder LockInfo
	_ = json.Unmarshal(value, &holder) // a free lock has no value
	w.LockHolder = api.Operation{ID: holder.ID, Kind: holder.Kind, Node: holder.Node}
	return err
}

// WithLock runs f under the cluster lock, for an operation that needs the lock only in some cases.
func WithLock(ctx context.Context, n *node.Node, run *Run, f func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	unlock, err := lockAfterInterruption(ctx, n, cancel, run)
	if err != nil {
		return err
	}
	defer unlock()
	return f(ctx)
}

// PutWhileLocked writes a key below pgha's prefix that etcd deletes together with the cluster lock. The caller holds the lock.
func PutWhileLocked(ctx context.Context, n *node.Node, key, value string) error {
	c, err := n.Etcd()
	if err != nil {
		return err
	}
	lock, err := c.Get(ctx, LockKey(n))
	if err != nil || len(lock.Kvs) == 0 {
		return errors.Join(errors.New("the operation lost the cluster lock"), err)
	}
	key = cluster.NewStore(c, n.State.ClusterID).Prefix() + key
	if _, err := c.Put(ctx, key, value, clientv3.WithLease(clientv3.LeaseID(lock.Kvs[0].Lease))); err != nil {
		return fmt.Errorf("write %s: %w", key, err)
	}
	return nil
}
