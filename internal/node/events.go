package node

import (
	"cmp"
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
	"pgha/internal/base/schedule"
	"pgha/internal/model/clocks"
)

const (
	// MaxStoredEvents is the number of most recent events retained in etcd.
	MaxStoredEvents = 2000
	// maxPendingEvents limits the events that a node buffers without a quorum.
	maxPendingEvents   = 500
	eventPruneInterval = time.Minute
	eventBatch         = 100 // per transaction
	eventTimeout       = 3 * time.Second

	// EventPrefix is the etcd prefix of events, outside the keys that the reconciler reads.
	EventPrefix = "/pgha-events/"
)

// eventQueue buffers events that are not in etcd yet.
type eventQueue struct {
	mu      sync.Mutex
	pending []api.Event
	last    time.Time // newest timestamp; keeps timestamps unique
	wake    chan struct{}
}

// Event records an event without blocking. The event is written to etcd shortly afterwards, or when the quorum returns.
func (n *Node) Event(kind api.EventKind, subject, actor, format string, args ...any) {
	n.recordEvent(slog.LevelInfo, api.Event{Kind: kind, Subject: subject, Actor: actor, Text: fmt.Sprintf(format, args...)})
}

// ResolvedEvent records the end of a fault, like [Node.Event].
func (n *Node) ResolvedEvent(subject, format string, args ...any) {
	n.recordEvent(slog.LevelInfo,
		api.Event{Kind: api.EventFault, Subject: subject, Actor: api.ActorPgha, Text: fmt.Sprintf(format, args...), Resolved: true})
}

// recordEvent logs e at level, sets its node and time, and queues it.
func (n *Node) recordEvent(level slog.Level, e api.Event) {
	n.Pacer.MarkActive()
	e.Node, e.Text = n.Config.Name, api.OneLine(e.Text)
	n.Log.Log(context.Background(), level, e.Text, "event", string(e.Kind), "subject", e.Subject, "actor", e.Actor)
	e.At = n.Now().UTC()
	n.events.mu.Lock()
	defer n.events.mu.Unlock()
	if !e.At.After(n.events.last) && clocks.Agree(e.At, n.events.last) { // a larger gap means that the clock was corrected
		e.At = n.events.last.Add(time.Microsecond)
	}
	n.events.last = e.At
	n.events.pending = append(n.events.pending, e)
	if excess := len(n.events.pending) - maxPendingEvents; excess > 0 {
		n.events.pending = slices.Delete(n.events.pending, 0, excess)
	}
	if n.events.wake != nil {
		select {
		case n.events.wake <- struct{}{}:
		default:
		}
	}
}

func (n *Node) eventDir() string { return EventPrefix + n.State.ClusterID + "/" }

// eventKey returns a key that sorts by time and is unique across nodes.
func (n *Node) eventKey(e api.Event) string {
	return fmt.Sprintf("%s%020d-%s", n.eventDir(), e.At.UnixNano(), e.Node)
}

// RunEventWriter writes queued events to etcd until ctx is done.
func (n *Node) RunEventWriter(ctx context.Context) error {
	wake := make(chan struct{}, 1)
	n.events.mu.Lock()
	n.events.wake = wake
	var old []api.Event
	err := fsx.ReadJSON(n.Paths.Events(), &old)
	n.events.pending = append(old, n.events.pending...)
	n.events.mu.Unlock()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.Log.Warn("cannot read the events that were not stored", "err", err)
	}
	for {
		var retry <-chan time.Time
		if err := n.storeEvents(ctx); err != nil {
			n.Log.Debug("events are queued until etcd is available", "err", err)
			retry = time.After(time.Second)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-wake:
		case <-retry:
		}
	}
}

// PruneEventsJob limits the events in etcd to [MaxStoredEvents].
func (n *Node) PruneEventsJob() schedule.Job {
	return schedule.Job{Name: "prune events", Every: eventPruneInterval, WaitFirst: true, Run: n.pruneEvents}
}

// storeEvents writes the pending events in order.
func (n *Node) storeEvents(ctx context.Context) error {
	for {
		n.events.mu.Lock()
		batch := slices.Clone(n.events.pending[:min(len(n.events.pending), eventBatch)])
		n.events.mu.Unlock()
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
		txnCtx, cancel := context.WithTimeout(ctx, eventTimeout)
		_, err = c.Txn(txnCtx).Then(ops...).Commit()
		cancel()
		if err != nil {
			return fmt.Errorf("store events: %w", err)
		}
		n.events.mu.Lock()
		// The oldest may have been dropped meanwhile.
		n.events.pending = slices.DeleteFunc(n.events.pending, func(e api.Event) bool { return slices.Contains(batch, e) })
		n.events.mu.Unlock()
	}
}

// FlushEvents writes the pending events at shutdown: to etcd, or else to disk for the next daemon.
func (n *Node) FlushEvents() error {
	ctx, cancel := context.WithTimeout(context.Background(), eventTimeout)
	defer cancel()
	_ = n.storeEvents(ctx) // the remainder goes to disk
	n.events.mu.Lock()
	defer n.events.mu.Unlock()
	if len(n.events.pending) == 0 {
		if err := os.Remove(n.Paths.Events()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove stored events: %w", err)
		}
		return nil
	}
	return fsx.WriteJSON(n.Paths.Events(), n.events.pending, 0o600)
}

// pruneEvents deletes the oldest events if this node is the etcd leader.
func (n *Node) pruneEvents(ctx context.Context) error {
	c := n.client.Load()
	if c == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, eventTimeout)
	defer cancel()
	if st, err := n.deps.Etcd(ctx); err != nil || !st.IsLeader {
		return err
	}
	r, err := c.Get(ctx, n.eventDir(), clientv3.WithPrefix(), clientv3.WithCountOnly(), clientv3.WithSerializable())
	if err != nil || r.Count <= MaxStoredEvents {
		return err
	}
	r, err = c.Get(ctx, n.eventDir(), clientv3.WithPrefix(), clientv3.WithKeysOnly(), clientv3.WithSerializable())
	if err != nil {
		return err
	}
	sortByArrival(r.Kvs)
	for batch := range slices.Chunk(r.Kvs[:max(0, len(r.Kvs)-MaxStoredEvents)], eventBatch) {
		var ops []clientv3.Op
		for _, kv := range batch {
			ops = append(ops, clientv3.OpDelete(string(kv.Key)))
		}
		if _, err := c.Txn(ctx).Then(ops...).Commit(); err != nil {
			return err
		}
	}
	return nil
}

// sortByArrival puts events into the order in which etcd stored them, which no clock affects.
func sortByArrival(kvs []*mvccpb.KeyValue) {
	slices.SortStableFunc(kvs, func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) })
}

// Events returns the newest limit events since the given time, oldest first, and the etcd revision. It needs no quorum.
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
	toEnd := clientv3.WithRange(clientv3.GetPrefixRangeEnd(n.eventDir()))
	r, err := c.Get(ctx, from, toEnd, clientv3.WithSerializable(),
		clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend), clientv3.WithLimit(limit))
	if err != nil {
		return nil, 0, fmt.Errorf("read events: %w", err)
	}
	out := decodeEvents(r.Kvs)
	if len(out) == 0 || out[0].At.Sub(n.Now()) <= clocks.Tolerance {
		slices.Reverse(out)
		return out, r.Header.Revision, nil
	}
	// Events from a fast clock would pass for the newest ones until their date.
	if r, err = c.Get(ctx, from, toEnd, clientv3.WithSerializable()); err != nil {
		return nil, 0, fmt.Errorf("read events: %w", err)
	}
	sortByArrival(r.Kvs)
	return decodeEvents(r.Kvs[max(0, len(r.Kvs)-len(out)):]), r.Header.Revision, nil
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

// WatchEvents calls send with the events stored after revision rev, until ctx is done or the watch fails. It returns the last
// revision seen.
func (n *Node) WatchEvents(ctx context.Context, rev int64, send func([]api.Event)) (int64, error) {
	c, err := n.Etcd()
	if err != nil {
		return rev, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for resp := range c.Watch(ctx, n.eventDir(), clientv3.WithPrefix(), clientv3.WithRev(rev+1), clientv3.WithFilterDelete()) {
		if resp.CompactRevision > rev {
			rev = resp.CompactRevision // older revisions were compacted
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

// Emergency records what happened on this node, and what the operator must do. Unlike other events, it is also sent as a notification.
func (n *Node) Emergency(kind api.EventKind, what, remedy string) {
	e := api.Event{Kind: kind, Subject: n.Config.Name, Actor: api.ActorPgha, Text: what, Emergency: true}
	n.recordEvent(slog.LevelWarn, e.WithRemedy(remedy))
}

// DiskEmergency is like [Node.Emergency] for something that this node gave up for disk space. Only the notification shows the remedy.
func (n *Node) DiskEmergency(kind api.EventKind, format string, args ...any) {
	n.recordEvent(slog.LevelWarn, api.Event{
		Kind: kind, Subject: n.Config.Name, Actor: api.ActorPgha, Text: fmt.Sprintf(format, args...),
		Emergency: true, Remedy: api.RemedyFullDisk,
	})
}

// UnseenOperationEvent records the end of an operation that no command has shown. It is also sent as a notification.
func (n *Node) UnseenOperationEvent(o api.Operation, text string) {
	n.recordEvent(slog.LevelInfo, api.Event{Kind: api.EventOperation, Actor: o.Actor, Text: text, Operation: o.ID, Outcome: o.State})
}
