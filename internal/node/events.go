package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	mvccpb "go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/fsx"
)

const (
	// EventsKept is how many events stay in etcd, the newest.
	EventsKept = 2000
	// eventsWaiting is how many a node keeps while there is no quorum.
	eventsWaiting = 500
	// eventsPruned is how often the oldest are taken away.
	eventsPruned = time.Minute
	eventTimeout = 3 * time.Second

	// EventPrefix is where events stand in etcd, apart from what the reconciler reads.
	EventPrefix = "/pgha-events/"
)

// eventLog holds the events that are not stored yet.
type eventLog struct {
	mu      sync.Mutex
	waiting []api.Event
	last    time.Time // of the newest, so that no two are of the same moment
	kick    chan struct{}
}

// Event tells of something that has happened. It never waits: the event is stored
// in the cluster soon after, or when there is a quorum again.
func (n *Node) Event(kind api.EventKind, subject, actor, format string, args ...any) {
	n.chronicle(slog.LevelInfo, api.Event{Kind: kind, Subject: subject, Actor: actor, Text: fmt.Sprintf(format, args...)})
}

// chronicle is Event, logged at a level; e needs no node and no time.
func (n *Node) chronicle(level slog.Level, e api.Event) {
	n.Pace.Hurry() // what is told of has happened
	e.Node, e.Text = n.Config.Name, api.OneLine(e.Text)
	n.Log.Log(context.Background(), level, e.Text, "event", string(e.Kind), "subject", e.Subject, "actor", e.Actor)
	n.news.mu.Lock()
	defer n.news.mu.Unlock()
	e.At = time.Now().UTC()
	if !e.At.After(n.news.last) {
		e.At = n.news.last.Add(time.Microsecond)
	}
	n.news.last = e.At
	n.news.waiting = append(n.news.waiting, e)
	if over := len(n.news.waiting) - eventsWaiting; over > 0 {
		n.news.waiting = slices.Delete(n.news.waiting, 0, over)
	}
	if n.news.kick != nil {
		select {
		case n.news.kick <- struct{}{}:
		default:
		}
	}
}

func (n *Node) eventDir() string { return EventPrefix + n.State.ClusterID + "/" }

// eventKey sorts by time; two nodes never share one.
func (n *Node) eventKey(e api.Event) string {
	return fmt.Sprintf("%s%020d-%s", n.eventDir(), e.At.UnixNano(), e.Node)
}

// KeepEvents stores what Event has taken until ctx ends.
func (n *Node) KeepEvents(ctx context.Context) error {
	kick := make(chan struct{}, 1)
	n.news.mu.Lock()
	n.news.kick = kick
	var old []api.Event
	err := fsx.ReadJSON(n.Paths.Events(), &old)
	n.news.waiting = append(old, n.news.waiting...)
	n.news.mu.Unlock()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.Log.Warn("cannot read the events that were not stored", "err", err)
	}
	kick <- struct{}{}
	t := time.NewTicker(time.Second)
	defer t.Stop()
	pruned := time.Now()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-kick:
		case <-t.C:
		}
		if err := n.storeEvents(ctx); err != nil {
			n.Log.Debug("events wait for etcd", "err", err)
		}
		if time.Since(pruned) > eventsPruned {
			pruned = time.Now()
			if err := n.pruneEvents(ctx); err != nil {
				n.Log.Debug("cannot prune events", "err", err)
			}
		}
	}
}

// storeEvents writes the waiting events, in their order.
func (n *Node) storeEvents(ctx context.Context) error {
	for {
		n.news.mu.Lock()
		batch := slices.Clone(n.news.waiting[:min(len(n.news.waiting), 100)])
		n.news.mu.Unlock()
		if len(batch) == 0 {
			return nil
		}
		c, err := n.Etcd()
		if err != nil {
			return err
		}
		var ops []clientv3.Op
		for _, e := range batch {
			value, err := json.Marshal(e)
			if err != nil {
				return fmt.Errorf("encode event: %w", err)
			}
			ops = append(ops, clientv3.OpPut(n.eventKey(e), string(value)))
		}
		try, cancel := context.WithTimeout(ctx, eventTimeout)
		_, err = c.Txn(try).Then(ops...).Commit()
		cancel()
		if err != nil {
			return fmt.Errorf("store events: %w", err)
		}
		n.news.mu.Lock()
		// The oldest may have been dropped meanwhile.
		n.news.waiting = slices.DeleteFunc(n.news.waiting, func(e api.Event) bool { return slices.Contains(batch, e) })
		n.news.mu.Unlock()
	}
}

// SaveEvents stores what is left when the daemon ends: in the cluster, or on disk
// for the next daemon.
func (n *Node) SaveEvents() error {
	ctx, cancel := context.WithTimeout(context.Background(), eventTimeout)
	defer cancel()
	_ = n.storeEvents(ctx) // what it did not store goes to disk
	n.news.mu.Lock()
	defer n.news.mu.Unlock()
	if len(n.news.waiting) == 0 {
		if err := os.Remove(n.Paths.Events()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove stored events: %w", err)
		}
		return nil
	}
	return fsx.WriteJSON(n.Paths.Events(), n.news.waiting, 0o600)
}

// pruneEvents takes the oldest away, on the node that leads etcd.
func (n *Node) pruneEvents(ctx context.Context) error {
	c := n.client.Load()
	if c == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, eventTimeout)
	defer cancel()
	if st, err := n.host.Etcd(ctx); err != nil || !st.IsLeader {
		return err
	}
	r, err := c.Get(ctx, n.eventDir(), clientv3.WithPrefix(), clientv3.WithCountOnly(), clientv3.WithSerializable())
	if err != nil || r.Count <= EventsKept {
		return err
	}
	r, err = c.Get(ctx, n.eventDir(), clientv3.WithPrefix(), clientv3.WithKeysOnly(), clientv3.WithLimit(r.Count-EventsKept), clientv3.WithSerializable())
	if err != nil || len(r.Kvs) == 0 {
		return err
	}
	_, err = c.Delete(ctx, n.eventDir(), clientv3.WithRange(string(r.Kvs[len(r.Kvs)-1].Key)+"\x00"))
	return err
}

// Events returns the newest limit events since a time, the oldest first, and
// etcd's revision. It needs no quorum.
func (n *Node) Events(ctx context.Context, since time.Time, limit int64) ([]api.Event, int64, error) {
	c, err := n.Etcd()
	if err != nil {
		return nil, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, eventTimeout)
	defer cancel()
	from := n.eventDir()
	if !since.IsZero() {
		from += fmt.Sprintf("%020d", since.UnixNano())
	}
	r, err := c.Get(ctx, from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(n.eventDir())), clientv3.WithSerializable(),
		clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend), clientv3.WithLimit(limit))
	if err != nil {
		return nil, 0, fmt.Errorf("read events: %w", err)
	}
	out := decodeEvents(r.Kvs)
	slices.Reverse(out)
	return out, r.Header.Revision, nil
}

func decodeEvents(kvs []*mvccpb.KeyValue) []api.Event {
	var out []api.Event
	for _, kv := range kvs {
		var e api.Event
		if json.Unmarshal(kv.Value, &e) == nil {
			out = append(out, e)
		}
	}
	return out
}

// WatchEvents gives to send what is stored after a revision of etcd, until ctx ends or
// the watch is lost. It returns the revision of what was seen last.
func (n *Node) WatchEvents(ctx context.Context, rev int64, send func([]api.Event)) (int64, error) {
	c, err := n.Etcd()
	if err != nil {
		return rev, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for resp := range c.Watch(ctx, n.eventDir(), clientv3.WithPrefix(), clientv3.WithRev(rev+1), clientv3.WithFilterDelete()) {
		if resp.CompactRevision > rev {
			rev = resp.CompactRevision // what is older is gone
		}
		if resp.Err() != nil {
			break
		}
		var kvs []*mvccpb.KeyValue
		for _, e := range resp.Events {
			kvs = append(kvs, e.Kv)
			rev = max(rev, e.Kv.ModRevision)
		}
		send(decodeEvents(kvs))
	}
	return rev, nil
}
