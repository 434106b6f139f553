package ops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

const (
	// lockTTL is how many seconds the operation lock outlives a crashed daemon.
	lockTTL = 15
	// lockExpiryWait is how long an operation waits for the lock of a crashed daemon to expire.
	lockExpiryWait = (lockTTL + 5) * time.Second
	// lockTimeout bounds acquiring and releasing the lock.
	lockTimeout = 5 * time.Second
	// maxGrantAttempts limits lease requests. A request in flight when etcd loses its leader gets no response.
	maxGrantAttempts = 3

	operationPrefix = "/pgha-operation/"
)

// LockInfo describes the operation that holds the cluster lock.
type LockInfo struct {
	ID    string    `json:"id,omitempty"` // empty from versions before 0.6.0
	Kind  string    `json:"kind"`
	Node  string    `json:"node"` // runs the operation
	Actor string    `json:"actor"`
	Since time.Time `json:"since"`
}

// LockKey returns the etcd key of the cluster lock.
func LockKey(n *node.Node) string { return operationPrefix + n.State.ClusterID }

// lockAfterInterruption is like acquireLock, but waits while an interrupted operation still has the lock. The record of that operation
// names the next command, which must not be refused.
func lockAfterInterruption(ctx context.Context, n *node.Node, onLost context.CancelCauseFunc, run *Run) (unlock func(), err error) {
	unlock, err = acquireLock(ctx, n, onLost, run)
	if !errors.Is(err, cluster.ErrConflict) || !run.isHolderInterrupted(ctx) {
		return unlock, err
	}
	// The record gets no step, because one would show that the work has begun.
	run.send(api.OperationLine{Step: fmt.Sprintf("waiting up to %d s for the lock of an interrupted operation", lockTTL)})
	poll.Holds(ctx, 500*time.Millisecond, lockExpiryWait, func() bool { return !run.isHolderInterrupted(ctx) })
	return acquireLock(ctx, n, onLost, run)
}

// isHolderInterrupted reports whether the cluster lock belongs to an operation that is recorded as interrupted.
func (r *Runner) isHolderInterrupted(ctx context.Context) bool {
	holder, err := readLock(ctx, r.n)
	if err != nil || holder == nil {
		return false
	}
	rec, err := r.findRecord(ctx, holder.ID)
	return err == nil && rec.State == api.OperationInterrupted
}

// acquireLock takes the cluster-wide lock and holds it until unlock is called. Losing the lock cancels the operation.
func acquireLock(ctx context.Context, n *node.Node, onLost context.CancelCauseFunc, run *Run) (unlock func(), err error) {
	c, err := n.Etcd()
	if err != nil {
		return nil, err
	}
	holder := LockInfo{ID: run.snapshot().ID, Kind: run.Kind(), Node: n.Config.Name, Actor: run.Actor(), Since: time.Now().UTC()}
	value, err := json.Marshal(holder)
	if err != nil {
		return nil, fmt.Errorf("encode lock: %w", err)
	}
	lease, err := grantLease(ctx, c)
	if err != nil {
		return nil, errLockUnavailable(ctx, err)
	}
	attemptCtx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	release := func() {
		end, cancel := context.WithTimeout(context.WithoutCancel(ctx), lockTimeout)
		defer cancel()
		for {
			c, err := n.Etcd() // the member may have restarted
			if err == nil {
				// An etcd leader change drops requests in flight.
				attemptCtx, stop := context.WithTimeout(end, time.Second)
				_, err = c.Revoke(attemptCtx, lease.ID)
				stop()
			}
			if err == nil || errors.Is(err, rpctypes.ErrLeaseNotFound) {
				return
			}
			if !poll.Sleep(end, 100*time.Millisecond) {
				n.Log.Warn("cannot release the cluster lock; it expires automatically", "seconds", lockTTL, "err", err)
				return
			}
		}
	}
	key := LockKey(n)
	unlocked := []clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(key), "=", 0)}
	current, done, err := cluster.CompareAndSwap(attemptCtx, n.Etcd, lockTimeout, unlocked,
		clientv3.OpPut(key, string(value), clientv3.WithLease(lease.ID)))
	if err == nil && !done {
		err = errLockHeld(current.Value)
	}
	if err != nil {
		release()
		var refusal *cluster.Error
		if errors.As(err, &refusal) {
			return nil, err
		}
		return nil, errLockUnavailable(ctx, err)
	}
	renewCtx, end := context.WithCancel(context.WithoutCancel(ctx))
	renewals, err := c.KeepAlive(renewCtx, lease.ID)
	if err != nil {
		end()
		release()
		return nil, errLockUnavailable(ctx, err)
	}
	go func() {
		renewLock(renewCtx, n, lease.ID, renewals)
		if renewCtx.Err() == nil {
			onLost(errLockLost)
		}
	}()
	unlock = sync.OnceFunc(func() {
		end()
		release()
	})
	run.mu.Lock()
	defer run.mu.Unlock()
	run.unlock = unlock
	return unlock, nil
}

// renewLock keeps the lease alive until the lock is lost or released, which cancels ctx.
func renewLock(ctx context.Context, n *node.Node, lease clientv3.LeaseID, renewals <-chan *clientv3.LeaseKeepAliveResponse) {
	for lastRenewal := time.Now(); ; {
		for range renewals {
			lastRenewal = time.Now()
		}
		// The lock must survive an in-process restart of this node's etcd member.
		if time.Since(lastRenewal) > lockTTL*time.Second || !poll.Sleep(ctx, 200*time.Millisecond) {
			return
		}
		renewals = nil
		if c, err := n.Etcd(); err == nil {
			renewals, _ = c.KeepAlive(ctx, lease) // retried on failure
		}
		if renewals == nil {
			closed := make(chan *clientv3.LeaseKeepAliveResponse)
			close(closed)
			renewals = closed
		}
	}
}

// grantLease requests the lock's lease, with retries: etcd refuses at once during a leadership transfer. A lease whose response
// was lost expires.
func grantLease(ctx context.Context, c *clientv3.Client) (lease *clientv3.LeaseGrantResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, maxGrantAttempts*lockTimeout)
	defer cancel()
	err = poll.Retry(ctx, 100*time.Millisecond, 0, func() (err error) {
		attemptCtx, cancel := context.WithTimeout(ctx, lockTimeout)
		defer cancel()
		lease, err = c.Grant(attemptCtx, lockTTL)
		return err
	})
	return lease, err
}

func errLockUnavailable(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil { // a short --timeout says nothing about the quorum
		return cluster.Errorf(cluster.CodeUnavailable, "cannot acquire the cluster lock, so nothing was started: %v", cause)
	}
	return &cluster.Error{Code: cluster.CodeUnavailable,
		Message: "cannot acquire the cluster lock, so nothing was started (check the quorum with pgha status): " + err.Error()}
}

func errLockHeld(value []byte) error {
	var holder LockInfo
	if err := json.Unmarshal(value, &holder); err != nil {
		return fmt.Errorf("decode lock: %w", err)
	}
	return holder.refusal()
}

// refusal is the error of an operation that needs the lock.
func (l LockInfo) refusal() error {
	remedy := "wait until it finishes"
	if l.ID != "" {
		remedy += fmt.Sprintf(" (pgha operation follow %s), or run pgha operation cancel %s", l.ID, l.ID)
	}
	return cluster.Errorf(cluster.CodeConflict, "another operation is under way: %s by %s, running on %s since %s: %s",
		l.Kind, l.Actor, l.Node, l.Since.Format(time.DateTime), remedy)
}
