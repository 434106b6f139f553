package ops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

const (
	// lockTTL is for how many seconds the lock of an operation outlives a daemon
	// that died with it.
	lockTTL = 15
	// lockTimeout bounds the taking and the giving back of the lock.
	lockTimeout = 5 * time.Second
	// lockTries is how often its lease is asked for: what was on its way when
	// etcd's leader was lost is answered by nobody.
	lockTries = 3

	operationPrefix = "/pgha-operation/"
)

// LockInfo tells of the operation that holds the cluster's lock.
type LockInfo struct {
	Kind  string    `json:"kind"`
	Node  string    `json:"node"` // whose daemon runs it
	Actor string    `json:"actor"`
	Since time.Time `json:"since"`
}

// LockKey is where the lock stands in etcd.
func LockKey(n *node.Node) string { return operationPrefix + n.State.ClusterID }

// lock takes the cluster's lock, of which there is one, and keeps it
// until the returned function is called. An operation that loses it ends.
func lock(ctx context.Context, n *node.Node, lost context.CancelCauseFunc, o *Run) (unlock func(), err error) {
	c, err := n.Etcd()
	if err != nil {
		return nil, err
	}
	value, err := json.Marshal(LockInfo{Kind: o.Kind(), Node: n.Config.Name, Actor: o.Actor(), Since: time.Now().UTC()})
	if err != nil {
		return nil, fmt.Errorf("encode lock: %w", err)
	}
	lease, err := grantLease(ctx, c)
	if err != nil {
		return nil, noLock(err)
	}
	try, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	release := func() {
		end, cancel := context.WithTimeout(context.WithoutCancel(ctx), lockTimeout)
		defer cancel()
		for {
			c, err := n.Etcd() // the member may have been started again meanwhile
			if err == nil {
				// A change of etcd's leader swallows what was asked just before it.
				try, stop := context.WithTimeout(end, time.Second)
				_, err = c.Revoke(try, lease.ID)
				stop()
			}
			if err == nil || errors.Is(err, rpctypes.ErrLeaseNotFound) {
				return
			}
			if !node.Sleep(end, 100*time.Millisecond) {
				n.Log.Warn("cannot give the operation's lock back; it ends by itself", "seconds", lockTTL, "err", err)
				return
			}
		}
	}
	key := LockKey(n)
	free := []clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(key), "=", 0)}
	now, done, err := cluster.CompareAndSwap(try, n.Etcd, lockTimeout, free, clientv3.OpPut(key, string(value), clientv3.WithLease(lease.ID)))
	if err == nil && !done {
		err = busy(now.Value)
	}
	if err != nil {
		release()
		var refusal *cluster.Error
		if errors.As(err, &refusal) {
			return nil, err
		}
		return nil, noLock(err)
	}
	keep, end := context.WithCancel(context.WithoutCancel(ctx))
	beats, err := c.KeepAlive(keep, lease.ID)
	if err != nil {
		end()
		release()
		return nil, noLock(err)
	}
	go func() {
		keepLock(keep, n, lease.ID, beats)
		if keep.Err() == nil {
			lost(errors.New("the operation has lost the cluster's lock, as without a majority"))
		}
	}()
	return func() { end(); release() }, nil
}

// keepLock returns when the lock is given back, which ends ctx, or lost.
func keepLock(ctx context.Context, n *node.Node, lease clientv3.LeaseID, beats <-chan *clientv3.LeaseKeepAliveResponse) {
	for held := time.Now(); ; {
		for range beats {
			held = time.Now()
		}
		// This node's etcd member may be starting again, in this process: the lock
		// does not end with it.
		if time.Since(held) > lockTTL*time.Second || !node.Sleep(ctx, 200*time.Millisecond) {
			return
		}
		beats = nil
		if c, err := n.Etcd(); err == nil {
			beats, _ = c.KeepAlive(ctx, lease) // else again in a moment
		}
		if beats == nil {
			closed := make(chan *clientv3.LeaseKeepAliveResponse)
			close(closed)
			beats = closed
		}
	}
}

// grantLease asks for the lock's lease. One that was granted and not heard of
// ends by itself. While etcd's leadership moves, it is refused at once.
func grantLease(ctx context.Context, c *clientv3.Client) (lease *clientv3.LeaseGrantResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, lockTries*lockTimeout)
	defer cancel()
	for {
		try, cancel := context.WithTimeout(ctx, lockTimeout)
		lease, err = c.Grant(try, lockTTL)
		cancel()
		if err == nil || !node.Sleep(ctx, 100*time.Millisecond) {
			return lease, err
		}
	}
}

func noLock(err error) error {
	return &cluster.Error{Code: cluster.CodeUnavailable, Message: "the cluster's lock cannot be had, so nothing was begun (is there a majority? pgha status): " + err.Error()}
}

func busy(value []byte) error {
	var o LockInfo
	if err := json.Unmarshal(value, &o); err != nil {
		return fmt.Errorf("decode lock: %w", err)
	}
	return &cluster.Error{Code: cluster.CodeConflict, Message: fmt.Sprintf("another operation is under way: %s by %s, running on %s since %s: wait until it has ended",
		o.Kind, o.Actor, o.Node, o.Since.Format(time.DateTime))}
}
