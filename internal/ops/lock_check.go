package ops

import (
	"context"
	"fmt"

	"pgha/internal/node"
)

// CheckUnlocked returns an error that names the operation which holds the cluster lock, if there is one.
func CheckUnlocked(ctx context.Context, n *node.Node) error {
	c, err := n.Etcd()
	if err != nil {
		return err
	}
	lock, err := c.Get(ctx, LockKey(n))
	if err != nil {
		return fmt.Errorf("read the cluster lock: %w", err)
	}
	if len(lock.Kvs) > 0 {
		return errLockHeld(lock.Kvs[0].Value)
	}
	return nil
}
