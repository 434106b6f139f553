package node

import (
	"context"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/base/poll"
	"pgha/internal/gate"
	"pgha/internal/pg/patroni"
)

// Leadership holds Patroni's keys and the gate record from one linearizable transaction.
type Leadership struct {
	View   patroni.ClusterView
	Record gate.Record // the zero value when there is none
	Rev    int64       // etcd revision of Record
}

// Serving returns the node that may serve writes, or "". That node owns the open gate and holds Patroni's leader key.
func (l Leadership) Serving() string {
	if l.Record.State == gate.Open && l.View.Leader == l.Record.Owner {
		return l.Record.Owner
	}
	return ""
}

// Commits returns where the acknowledged commits are.
func (l Leadership) Commits() gate.Commits {
	return gate.NewCommits(l.Record, gateSync(l.View.Sync), !l.View.Synchronous())
}

// Leadership returns the current leadership from a quorum read.
func (n *Node) Leadership(ctx context.Context) (Leadership, error) {
	var l Leadership
	c, err := n.Etcd()
	if err != nil {
		return l, err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	r, err := c.Txn(ctx).Then(clientv3.OpGet(n.GateKey()), clientv3.OpGet(patroni.Prefix(n.Config.Cluster), clientv3.WithPrefix())).Commit()
	if err != nil {
		return l, fmt.Errorf("read the current primary: %w", err)
	}
	for _, kv := range r.Responses[0].GetResponseRange().Kvs {
		l.Record, err = gate.ParseRecord(kv.Value)
		if err != nil {
			return l, err
		}
		l.Rev = kv.ModRevision
	}
	l.View, err = n.ParsePatroniView(r.Responses[1].GetResponseRange().Kvs)
	return l, err
}

// ParsePatroniView parses Patroni's keys as etcd returns them.
func (n *Node) ParsePatroniView(keys []*mvccpb.KeyValue) (patroni.ClusterView, error) {
	kvs := make([]patroni.KV, 0, len(keys))
	for _, kv := range keys {
		kvs = append(kvs, patroni.KV{Key: string(kv.Key), Value: kv.Value, ModRevision: kv.ModRevision, Lease: kv.Lease})
	}
	return patroni.ParseView(n.Config.Cluster, kvs)
}

// gateOpenTimeout bounds the wait for the holder of Patroni's leader key to open its gate.
const gateOpenTimeout = 5 * time.Second

// StableLeadership is like [Node.Leadership] but waits briefly for a new leader to open its gate, so that an operation requested
// just before is not refused.
func (n *Node) StableLeadership(ctx context.Context) (Leadership, error) {
	for start := time.Now(); ; {
		l, err := n.Leadership(ctx)
		if err != nil || l.Serving() != "" || l.View.Leader == "" ||
			time.Since(start) > gateOpenTimeout || !poll.Sleep(ctx, 100*time.Millisecond) {
			return l, err
		}
	}
}
