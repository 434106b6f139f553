package inplace

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/rescue"
	"pgha/internal/ops/restore/target"
)

// idFormat derives an operation's ID from its start time.
const idFormat = "20060102T150405.000"

// preflight is a request with its evaluation.
type preflight struct {
	request
	step
	rev        int64
	next       operation // set for stepBegin
	nodeResult PreflightResult
	backupsOn  bool
}

// copiesFirst reports whether the restore can be prepared while the cluster serves.
func (p preflight) copiesFirst() bool { return p.nodeResult.CopiesFirst && p.leader != "" }

// runPreflight evaluates a request without changing the cluster.
func (c *coordinator) runPreflight(ctx context.Context, n *node.Node, req api.RestoreRequest) (o preflight, err error) {
	o.undo, o.backupsOn = req.Undo, backupsEnabled(n)
	o.rev, err = c.observe(ctx, n, &o.request)
	if err != nil {
		return o, err
	}
	if !req.Undo {
		o.to, err = target.ParseRequest(n, o.resolveTarget(req.To), req.Asked)
		if err != nil {
			return o, err
		}
	}
	o.step, err = decideStep(o.request)
	if err != nil || o.step != stepBegin {
		return o, err
	}
	o, err = assignNode(ctx, n, o, req)
	o.nodeResult.CopiesFirst = o.nodeResult.CopiesFirst && !req.Offline
	o.next.WasEmpty, o.next.Discard = o.nodeResult.Empty, o.next.Discard || o.nodeResult.Overwrite
	return o, err
}

// assignNode completes the evaluation of a new operation with the node that runs it.
func assignNode(ctx context.Context, n *node.Node, o preflight, req api.RestoreRequest) (preflight, error) {
	now := time.Now().UTC()
	aside := filepath.Base(filepath.Clean(n.Config.Postgres.DataDir)) + ".aside-" + now.Format("20060102T150405")
	id, since := now.Format(idFormat), now.Truncate(time.Second)
	o.next = operation{
		ID: id, Phase: phaseStopReplicas, Since: since, Node: cmp.Or(o.leader, o.gateOwner), Aside: aside,
		RawTo: strings.TrimSpace(req.To), Discard: req.Discard,
	}
	if o.isRescue() {
		if err := o.next.makeRescue(ctx, n, o.outage); err != nil {
			return o, err
		}
	}
	o.next.setTarget(o.to)
	if err := o.next.checkKnownLoss(req.AllowDataLoss); err != nil {
		return o, err
	}
	nodeReq := PreflightRequest{To: new(o.next.Target), Discard: req.Discard}
	last := o.lastApplied()
	if o.undo { // needs no space, so it discards nothing
		o.next = operation{ID: id, Phase: phaseStopReplicas, Since: since, Undo: true, Node: last.Node, Aside: last.Aside}
		nodeReq = PreflightRequest{Aside: last.Aside, AsideTimeline: last.StoppedTimeline}
	}
	member, err := n.Member(o.next.Node)
	nodeRemoved := err != nil
	remote := n.World().IsPassive(o.next.Node) // cannot become the primary
	if remote {
		o.next.Node = o.gateOwner
	}
	formerDataLost := o.undo && (nodeRemoved || remote || last.Discard)
	if !formerDataLost {
		if nodeRemoved {
			return o, err
		}
		o.nodeResult, err = preflightOn(ctx, n, member, nodeReq)
		if err != nil || !o.nodeResult.AsideUnusable {
			return o, err
		}
	}
	// Without the former data, recover from the repository to the end of its timeline.
	o.next.FromRepo, o.next.Discard = true, req.Discard
	o.next.Target = target.Target{Timeline: last.StoppedTimeline}
	o.next.Node, o.next.Aside = cmp.Or(o.leader, o.next.Node), aside
	if member, err = n.Member(o.next.Node); err != nil {
		return o, err
	}
	o.nodeResult, err = preflightOn(ctx, n, member, PreflightRequest{To: &o.next.Target, Discard: req.Discard})
	return o, err
}

func preflightOn(ctx context.Context, n *node.Node, member cluster.Member, req PreflightRequest) (PreflightResult, error) {
	result, err := PreflightTask.RunOn(ctx, n, member, req)
	if err != nil {
		return result, message.NodeError(member.Name, err)
	}
	return result, nil
}

// observe fills in the state of the cluster, and returns the etcd revision of its restores.
func (c *coordinator) observe(ctx context.Context, n *node.Node, req *request) (rev int64, err error) {
	*req = request{undo: req.undo, to: req.to}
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
	for name, a := range PreflightTask.RunOnAll(ctx, n, PreflightRequest{}) {
		if a.Err != nil && !errors.As(a.Err, new(*cluster.Error)) {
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
		return l.Serving() != "" && l.Rev == firstRev && time.Since(start) < leaderKeyTimeout
	}
	for err == nil && isUnclear() && poll.Sleep(ctx, time.Second) {
		l, err = n.Leadership(ctx)
	}
	return l, err
}
