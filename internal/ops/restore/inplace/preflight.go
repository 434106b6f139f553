package inplace

import (
	"cmp"
	"context"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/patroni"
)

// idFormat derives an operation's ID from its start time.
const idFormat = "20060102T150405.000"

// preflight is a request with its evaluation.
type preflight struct {
	request
	step
	rev       int64 // the etcd revision of the request's restoreState
	backupsOn bool

	// For stepBegin, next is the new operation, and nodeResult is the answer of the node that will run it.
	next       operation
	nodeResult PreflightResult
}

// copiesFirst reports whether the restore can be prepared while the cluster serves.
func (p preflight) copiesFirst() bool { return p.nodeResult.CopiesFirst && p.leader != "" }

// runPreflight evaluates a request without changing the cluster.
func (c *coordinator) runPreflight(ctx context.Context, req api.RestoreRequest) (p preflight, err error) {
	p.undo, p.backupsOn = req.Undo, backupsEnabled(c.n)
	p.rev, err = c.observe(ctx, &p.request)
	if err != nil {
		return p, err
	}
	if !req.Undo {
		p.to, err = target.ParseRequest(c.n, p.resolveTarget(req.To), req.Asked)
		if err != nil {
			return p, err
		}
	}
	p.step, err = decideStep(p.request)
	if err != nil || p.step != stepBegin {
		return p, err
	}
	if req.Undo {
		err = p.proposeUndo(ctx, c.n, req.Discard)
	} else {
		err = p.proposeRestore(ctx, c.n, req)
	}
	p.nodeResult.CopiesFirst = p.nodeResult.CopiesFirst && !req.Offline
	p.next.WasEmpty = p.nodeResult.Empty
	p.next.Discard = p.next.Discard || p.nodeResult.Overwrite
	return p, err
}

// newOperation returns an operation that begins now, with a new name for the data that it will move aside.
func newOperation(n *node.Node) operation {
	now := time.Now().UTC()
	aside := patroni.AsideName(n.Config.Postgres.DataDir, now)
	return operation{ID: now.Format(idFormat), Phase: phaseStopReplicas, Since: now.Truncate(time.Second), Aside: aside}
}

// proposeRestore sets next to a new restore, and asks its node whether it can run it.
func (p *preflight) proposeRestore(ctx context.Context, n *node.Node, req api.RestoreRequest) error {
	p.next = newOperation(n)
	p.next.Node = cmp.Or(p.leader, p.gateOwner)
	p.next.RawTo, p.next.Discard = strings.TrimSpace(req.To), req.Discard
	if p.isRescue() {
		if err := p.next.makeRescue(ctx, n, p.outage); err != nil {
			return err
		}
	}
	p.next.setTarget(p.to)
	if err := p.next.checkKnownLoss(req.AllowDataLoss); err != nil {
		return err
	}
	member, err := n.Member(p.next.Node)
	if err != nil {
		return err
	}
	if err := p.checkNodeIsActive(n.World()); err != nil {
		return err
	}
	p.nodeResult, err = preflightOn(ctx, n, member, PreflightRequest{To: new(p.next.Target), Discard: req.Discard})
	return err
}

// checkNodeIsActive refuses a rescue whose node was in the active site when it was chosen, but is in a remote one now.
// The last primary, which runs every other restore, is always accepted.
func (p *preflight) checkNodeIsActive(w node.World) error {
	if name := p.next.Node; name != p.gateOwner && w.IsPassive(name) {
		return cluster.Errorf(cluster.CodeConflict, "%s is in a remote site now, and cannot become the primary: repeat the command", name)
	}
	return nil
}

// proposeUndo sets next to the undo of the last restore. It prefers the data that this restore has moved aside, which needs no
// space. Without that data, it recovers from the repository to the end of the former timeline; only then does discard apply.
func (p *preflight) proposeUndo(ctx context.Context, n *node.Node, discard bool) error {
	last := p.lastApplied()
	p.next = newOperation(n)
	p.next.Undo, p.next.Node = true, last.Node
	member, err := n.Member(last.Node)
	isRemoved := err != nil
	isRemote := n.World().IsPassive(last.Node) // such a node cannot become the primary
	if isRemote {
		p.next.Node = p.gateOwner
	}
	if mayHaveFormerData := !isRemoved && !isRemote && !last.Discard; mayHaveFormerData {
		p.nodeResult, err = preflightOn(ctx, n, member, PreflightRequest{Aside: last.Aside, AsideTimeline: last.StoppedTimeline})
		if err != nil {
			return err
		}
		if !p.nodeResult.AsideUnusable {
			p.next.Aside = last.Aside
			return nil
		}
	}
	p.next.FromRepo, p.next.Discard = true, discard
	p.next.Target = target.Target{Timeline: last.StoppedTimeline}
	p.next.Node = cmp.Or(p.leader, p.next.Node)
	if member, err = n.Member(p.next.Node); err != nil {
		return err
	}
	p.nodeResult, err = preflightOn(ctx, n, member, PreflightRequest{To: new(p.next.Target), Discard: discard})
	return err
}

func preflightOn(ctx context.Context, n *node.Node, member cluster.Member, req PreflightRequest) (PreflightResult, error) {
	result, err := PreflightTask.RunOn(ctx, n, member, req)
	if err != nil {
		return result, message.NodeError(member.Name, err)
	}
	return result, nil
}
