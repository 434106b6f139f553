package inplace

import (
	"context"
	"errors"
	"slices"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/restore/rescue"
)

// observe fills in the state of the cluster, and returns the etcd revision of its restores.
func (c *coordinator) observe(ctx context.Context, req *request) (rev int64, err error) {
	n := c.n
	*req = request{undo: req.undo, to: req.to} // forget an earlier observation
	req.restoreState, rev, err = c.state.Fetch(ctx)
	if err != nil {
		return 0, err
	}
	req.outage = rescue.ObserveOutage(ctx, n, func(m cluster.Member) bool { return answersTasks(ctx, n, m) })
	l, err := n.Leadership(ctx)
	if err == nil && req.Current == nil {
		l, err = awaitLeadership(ctx, n, slices.ContainsFunc(req.outage.Nodes, rescue.DataNode.MayHaveUsableData))
	}
	if err != nil {
		return 0, err
	}
	req.paused, req.outage.LastPrimary = l.View.Paused, l.Record.Owner
	req.leader, req.gateOwner = l.Serving(), l.Record.Owner
	if req.Current != nil {
		_, err := n.Member(req.Current.Node)
		req.nodeRemoved = err != nil
	}
	for name, answer := range PreflightTask.RunOnAll(ctx, n, PreflightRequest{}) {
		if isRefusal := errors.As(answer.Err, new(*cluster.Error)); answer.Err != nil && !isRefusal {
			req.unreachable = append(req.unreachable, name)
		}
	}
	slices.Sort(req.unreachable)
	if len(req.unreachable) > 0 {
		req.members = n.Status(ctx).Members
	}
	return rev, nil
}

// answersTasks tells a node that was too busy for a report from one that is off.
func answersTasks(ctx context.Context, n *node.Node, m cluster.Member) bool {
	_, err := PreflightTask.RunOn(ctx, n, m, PreflightRequest{})
	return err == nil
}

// failoverTimeout is how long a healthy cluster may be without a primary.
const failoverTimeout = 10 * time.Second

// leaderKeyTimeout exceeds the time for which Patroni's leader key outlives a lost primary.
const leaderKeyTimeout = 2 * time.Minute

// awaitLeadership waits until it is clear whether there is a primary. With usable data, a switchover may be in progress. Without it,
// etcd may still name a lost primary; a live one renews its write lease.
func awaitLeadership(ctx context.Context, n *node.Node, hasUsableData bool) (node.Leadership, error) {
	l, err := n.Leadership(ctx)
	start, firstRev := time.Now(), l.Rev
	isUnclear := func() bool {
		if hasUsableData {
			return l.Serving() == "" && time.Since(start) < failoverTimeout
		}
		hasRenewedLease := l.Rev != firstRev
		return l.Serving() != "" && !hasRenewedLease && time.Since(start) < leaderKeyTimeout
	}
	for err == nil && isUnclear() && poll.Sleep(ctx, time.Second) {
		l, err = n.Leadership(ctx)
	}
	return l, err
}
