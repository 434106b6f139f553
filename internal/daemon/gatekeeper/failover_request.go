package gatekeeper

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// "patronictl failover" leaves a request in etcd that only the next primary deletes. If the gate refuses its target, which lacks
// commits, Patroni keeps every other node from becoming the primary, also the one that has those commits.

// failoverRequestTimeout is how long the last primary yields to the target, whose Patroni takes a free leader key at once.
const failoverRequestTimeout = 10 * time.Second

// failoverRequestObservation is the input of yieldsToFailoverRequest.
type failoverRequestObservation struct {
	self    string
	owner   string // of the gate
	leader  string // Patroni's leader key; "" = absent
	paused  bool
	kind    postgres.Kind
	request patroni.FailoverRequest
}

// yieldsToFailoverRequest reports whether this node was the last primary and could serve again, but waits for the target of a
// failover. A switchover names its source, and is left to the command that requested it.
func yieldsToFailoverRequest(o failoverRequestObservation) bool {
	couldServe := o.owner == o.self && o.leader == "" && o.kind == postgres.Recovery && !o.paused
	isFailoverToOther := o.request.Leader == "" && o.request.Member != "" && o.request.Member != o.self
	return couldServe && isFailoverToOther
}

// newFailoverRequestCheck returns a check that cancels a failover whose target does not take over.
func (r *reactor) newFailoverRequestCheck(ctx context.Context) func() {
	n := r.keeper.n
	yieldsSince := monotonic()
	return func() {
		now, v := monotonic(), n.World().View
		o := failoverRequestObservation{
			self: n.Config.Name, owner: r.gate.Status().Owner, leader: v.Leader, paused: v.Paused,
			kind: r.watcher.Latest().Kind, request: v.Request,
		}
		if !yieldsToFailoverRequest(o) {
			yieldsSince = now
		}
		if now-yieldsSince < failoverRequestTimeout {
			return
		}
		yieldsSince = now // try again later if this does not help
		cancelCtx, cancel := context.WithTimeout(ctx, wakeTimeout)
		defer cancel()
		if err := cancelDueRequest(cancelCtx, n, v); err != nil {
			n.Log.Warn("a request of patronictl keeps this node from becoming the primary", "err", err)
			return
		}
		n.Event(api.EventFault, n.Config.Name, api.ActorPgha, "cancelled patronictl's failover to %s, which has not taken over",
			v.Request.Member)
		r.wakePatroni(ctx, "a failover was cancelled")
	}
}

// cancelDueRequest deletes v's request for a switchover or failover, unless it is scheduled for later. It fails if another request has
// replaced that one, so that the caller decides again.
func cancelDueRequest(ctx context.Context, n *node.Node, v patroni.ClusterView) error {
	if v.Request.At.After(time.Now()) {
		return nil
	}
	c, err := n.Etcd()
	if err != nil {
		return err
	}
	key := patroni.Prefix(n.Config.Cluster) + patroni.KeyFailover
	isNotNewer := clientv3.Compare(clientv3.ModRevision(key), "<", v.ModRevisions[patroni.KeyFailover]+1) // a deleted key has revision 0
	resp, err := c.Txn(ctx).If(isNotNewer).Then(clientv3.OpDelete(key)).Commit()
	if err != nil {
		return fmt.Errorf("cancel the request for another primary: %w", err)
	}
	if !resp.Succeeded {
		return errors.New("the request for another primary has changed meanwhile")
	}
	return nil
}
