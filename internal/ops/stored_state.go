package ops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// QuorumTimeout bounds an etcd request that needs a quorum, which may be unavailable.
const QuorumTimeout = 5 * time.Second

// HaltStallLimit is the stall limit of a PostgreSQL shutdown during an operation, including its checkpoint and WAL archiving.
const HaltStallLimit = 5 * time.Minute

// KeyMajor is the etcd key of the major upgrade's state, relative to the cluster prefix.
const KeyMajor = "major"

// StoredState is the state of a multi-phase operation in etcd. The operation advances the state, and every node acts on it in
// each reconcile pass. It is safe for concurrent use.
type StoredState[T any] struct {
	n       *node.Node
	key     string // relative to the cluster prefix
	subject string // for error messages

	mu     sync.Mutex
	cached *T
}

// NewStoredState returns a node's view of the state at key. subject names the operation in errors, such as "the restore".
func NewStoredState[T any](n *node.Node, key, subject string) *StoredState[T] {
	return &StoredState[T]{n: n, key: key, subject: subject}
}

// Read loads and caches the state. Each reconcile pass calls it.
func (s *StoredState[T]) Read(ctx context.Context, store *cluster.Reader) (value T, err error) {
	value, _, err = s.read(ctx, store)
	return value, err
}

func (s *StoredState[T]) read(ctx context.Context, store *cluster.Reader) (value T, rev int64, err error) {
	if rev, _, err = store.Value(ctx, s.key, &value); err == nil {
		s.SetCached(value)
	}
	return value, rev, err
}

// SetCached replaces the cached value.
func (s *StoredState[T]) SetCached(value T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cached = &value
}

// Cached returns the value that this node read last, or nil before the first read.
func (s *StoredState[T]) Cached() *T {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cached
}

// Fetch does a quorum read of the state, and also returns the revision for [StoredState.Put].
func (s *StoredState[T]) Fetch(ctx context.Context) (value T, rev int64, err error) {
	store, err := s.n.Store()
	if err != nil {
		return value, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, QuorumTimeout)
	defer cancel()
	return s.read(ctx, &store.Reader)
}

// retryTimeout is how long a running operation waits for a quorum. An election takes seconds, and a voter's restart half a minute.
const retryTimeout = time.Minute

// RetryEtcd retries a request for a minute on any error except a conflict.
func RetryEtcd(ctx context.Context, request func(context.Context) error) (err error) {
	poll.Holds(ctx, 200*time.Millisecond, retryTimeout, func() bool {
		attemptCtx, cancel := context.WithTimeout(ctx, QuorumTimeout)
		defer cancel()
		err = request(attemptCtx)
		return err == nil || errors.Is(err, cluster.ErrConflict)
	})
	return err
}

// FetchWithRetry is [StoredState.Fetch] for a running operation, which must survive an etcd leader election.
func (s *StoredState[T]) FetchWithRetry(ctx context.Context) (value T, rev int64, err error) {
	err = RetryEtcd(ctx, func(ctx context.Context) error {
		value, rev, err = s.Fetch(ctx)
		return err
	})
	return value, rev, err
}

// Put stores value and applies extraOps in one transaction, if the key is still at rev and the conditions hold. Like
// [cluster.CompareAndSwap], it retries when a response is lost.
func (s *StoredState[T]) Put(ctx context.Context, value T, rev int64, conditions []clientv3.Cmp, extraOps ...clientv3.Op) error {
	data, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("encode the state of %s: %w", s.subject, err)
	}
	key := cluster.NewStore(nil, s.n.State.ClusterID).Prefix() + s.key
	conditions = append(slices.Clone(conditions), clientv3.Compare(clientv3.ModRevision(key), "=", rev))
	_, done, err := cluster.CompareAndSwap(ctx, s.n.Etcd, retryTimeout, conditions,
		append([]clientv3.Op{clientv3.OpPut(key, string(data))}, extraOps...)...)
	switch {
	case err != nil:
		return fmt.Errorf("store the state of %s: %w", s.subject, err)
	case !done:
		return cluster.Errorf(cluster.CodeConflict, "the state of %s was changed concurrently: check pgha status and try again",
			s.subject)
	}
	return nil
}
