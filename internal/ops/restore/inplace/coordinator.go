package inplace

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/message"
)

// coordinator leads a restore from the node that has received the command. It reaches the data nodes only through tasks.
type coordinator struct {
	n     *node.Node
	state *Store
}

func (c *coordinator) restoreInPlace(ctx context.Context, n *node.Node, run *ops.Run, req api.RestoreRequest,
) (out api.Restored, err error) {
	o, err := c.runPreflight(ctx, n, req)
	if err != nil {
		return out, err
	}
	switch o.step {
	case stepDone:
		run.Report("the last restore is already undone")
		return api.Restored{Node: o.Last.Node}, nil
	case stepAbort:
		return out, c.abort(ctx, n, run, o.nodeRemoved)
	case stepResume:
		if !o.undo && o.Current.To != o.to.String() {
			op := *o.Current
			op.RawTo = strings.TrimSpace(req.To)
			op.setTarget(o.to)
			op.ID = time.Now().UTC().Format(idFormat)
			o.restoreState.Current = &op
			if err := c.state.save(ctx, o.restoreState, o.rev); err != nil {
				return out, err
			}
		}
		run.Report("resuming %s, started at %s", *o.Current, message.Time(o.Current.Since))
	case stepBegin:
		if err := c.start(ctx, n, run, o); err != nil {
			return out, err
		}
	}
	return c.runPhases(ctx, n, run)
}

// start does the work that needs no outage, and then stores the restore in etcd.
func (c *coordinator) start(ctx context.Context, n *node.Node, run *ops.Run, o preflight) error {
	o.next.declare(n, run)
	if o.next.Rescue != nil { // --yes skips the plan
		run.Report("%s", o.describeRescue())
	}
	if o.leader != "" {
		// The present state must stay restorable.
		run.Report("%s: archiving the newest WAL", o.leader)
		err := archivewal.On(ctx, n, o.leader)
		switch unreachable := errors.As(err, new(*pgconn.ConnectError)); {
		case err == nil:
		case o.undo, unreachable && !o.to.IsLatest(): // a broken database does not answer
			run.Report("the last commits may not be archived: %v", err)
			o.nodeResult.CopiesFirst = false
		default:
			return errNotArchived(err)
		}
	}
	if o.copiesFirst() {
		if err := ops.Yielding(ctx, run, func() error { return prepareOn(ctx, n, run, o.next) }); err != nil {
			return err
		}
		// The copy may have taken hours, so everything that allowed the restore is checked again.
		recheck := o.request
		rev, err := c.observe(ctx, n, &recheck)
		if err != nil {
			return err
		}
		if step, err := decideStep(recheck); err != nil || step != stepBegin || recheck.leader != o.leader {
			return cmp.Or[error](err, cluster.Errorf(cluster.CodeConflict, "the primary changed during the copy: repeat the command"))
		}
		o.restoreState, o.rev = recheck.restoreState, rev
	}
	o.next.Actor = run.Actor()
	state := o.restoreState
	state.Last, state.Current = o.lastApplied(), &o.next
	if err := c.state.save(ctx, state, o.rev); err != nil {
		return err
	}
	n.Event(api.EventRecovery, "", run.Actor(), "%s has begun", o.next)
	return nil
}
