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

	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// FreshTimeout bounds a request that takes a quorum, where there may be none.
const FreshTimeout = 5 * time.Second

// HaltTimeout bounds the stop of a node's PostgreSQL on such a way: it writes a checkpoint
// first, and archives its WAL.
const HaltTimeout = 5 * time.Minute

// KeyMajor is where the upgrade to another major version stands, below the cluster's own
// prefix.
const KeyMajor = "major"

// Course is how far the cluster is on a way that operations lead and every node follows, in
// each round of its daemon. It stands in etcd, and may be used from any goroutine.
type Course[T any] struct {
	n    *node.Node
	key  string // below the cluster's own prefix
	what string // goes that way, as "the restore"

	mu   sync.Mutex
	last *T
}

// NewCourse makes a node's view of the course that stands at key. what is said in errors, as
// "the restore".
func NewCourse[T any](n *node.Node, key, what string) *Course[T] {
	return &Course[T]{n: n, key: key, what: what}
}

// Read takes it, in each round of the daemon.
func (c *Course[T]) Read(ctx context.Context, store *cluster.Reader) (value T, err error) {
	value, _, err = c.read(ctx, store)
	return value, err
}

func (c *Course[T]) read(ctx context.Context, store *cluster.Reader) (value T, rev int64, err error) {
	if rev, _, err = store.Value(ctx, c.key, &value); err == nil {
		c.Knows(value)
	}
	return value, rev, err
}

// Knows notes how far it is.
func (c *Course[T]) Knows(value T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = &value
}

// Known is what this node has read last; nil: nothing yet.
func (c *Course[T]) Known() *T {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last
}

// Fresh reads it with a quorum, with the revision that [Course.Put] takes.
func (c *Course[T]) Fresh(ctx context.Context) (value T, rev int64, err error) {
	store, err := c.n.Store()
	if err != nil {
		return value, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, FreshTimeout)
	defer cancel()
	return c.read(ctx, &store.Reader)
}

// patience is for how long an operation on its way waits for a quorum. An election takes
// seconds, and the restart of a voter half a minute.
const patience = time.Minute

// Patient repeats a request to etcd for as long as nothing but the answer lacks.
func Patient(ctx context.Context, request func(context.Context) error) error {
	for began := time.Now(); ; {
		once, cancel := context.WithTimeout(ctx, FreshTimeout)
		err := request(once)
		cancel()
		if err == nil || errors.Is(err, cluster.ErrConflict) || time.Since(began) > patience || !node.Sleep(ctx, 200*time.Millisecond) {
			return err
		}
	}
}

// Await is [Course.Fresh] for an operation on its way, which does not end because etcd
// elects a leader just now.
func (c *Course[T]) Await(ctx context.Context) (value T, rev int64, err error) {
	err = Patient(ctx, func(ctx context.Context) error {
		value, rev, err = c.Fresh(ctx)
		return err
	})
	return value, rev, err
}

// Put stores it where it is still at rev, if these hold, with what has to change at the same time.
// It asks again where no answer comes, as [cluster.Swap] does.
func (c *Course[T]) Put(ctx context.Context, value T, rev int64, when []clientv3.Cmp, with ...clientv3.Op) error {
	data, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("encode how far %s is: %w", c.what, err)
	}
	key := cluster.NewStore(nil, c.n.State.ClusterID).Prefix() + c.key
	when = append(slices.Clone(when), clientv3.Compare(clientv3.ModRevision(key), "=", rev))
	_, done, err := cluster.CompareAndSwap(ctx, c.n.Etcd, patience, when, append([]clientv3.Op{clientv3.OpPut(key, string(data))}, with...)...)
	switch {
	case err != nil:
		return fmt.Errorf("store how far %s is: %w", c.what, err)
	case !done:
		return cluster.Errorf(cluster.CodeConflict, "somebody else has just changed how far %s is: look at pgha status, and repeat", c.what)
	}
	return nil
}
