package inplace

import (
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
	"pgha/internal/ops/restore/worker"
)

// coordinator leads a restore from the node that has received the command. It reaches the data nodes only through tasks.
type coordinator struct {
	n     *node.Node
	state *Store
}

// restoreInPlace begins, resumes or aborts a restore or its undo.
func (c *coordinator) restoreInPlace(ctx context.Context, _ *node.Node, run *ops.Run, req api.RestoreRequest) (api.Restored, error) {
	p, err := c.runPreflight(ctx, req)
	if err != nil {
		return api.Restored{}, err
	}
	switch p.step {
	case stepDone:
		run.Report("the last restore is already undone")
		return api.Restored{Node: p.Last.Node}, nil
	case stepAbort:
		return api.Restored{}, c.abort(ctx, run, p.nodeRemoved)
	case stepResume:
		err = c.announceResume(ctx, run, p, req.To)
	case stepBegin:
		err = c.begin(ctx, run, p)
	}
	if err != nil {
		return api.Restored{}, err
	}
	return c.runPhases(ctx, run)
}

// announceResume reports that the stored operation continues. If the operator has typed another target, which [decideStep] allows
// only during an overwrite, it stores that target under a new ID, so that data of the earlier target does not count as complete.
func (c *coordinator) announceResume(ctx context.Context, run *ops.Run, p preflight, typedTarget string) error {
	op := *p.Current
	if hasNewTarget := !p.undo && op.To != p.to.String(); hasNewTarget {
		op.RawTo = strings.TrimSpace(typedTarget)
		op.setTarget(p.to)
		op.ID = time.Now().UTC().Format(idFormat)
		state := p.restoreState
		state.Current = &op
		if err := c.state.save(ctx, state, p.rev); err != nil {
			return err
		}
	}
	run.Report("resuming %s, started at %s", op, message.Time(op.Since))
	return nil
}

// begin does the work that needs no outage, and then stores the restore in etcd.
func (c *coordinator) begin(ctx context.Context, run *ops.Run, p preflight) error {
	p.next.declare(c.n, run)
	if p.next.Rescue != nil { // repeat what the plan says, because --yes skips it
		run.Report("%s", p.describeRescue())
	}
	isArchived, err := c.archivePresentState(ctx, run, p)
	if err != nil {
		return err
	}
	if isArchived && p.copiesFirst() {
		if err := ops.Yielding(ctx, run, func() error { return prepareOn(ctx, c.n, run, p.next) }); err != nil {
			return err
		}
		p.restoreState, p.rev, err = c.recheck(ctx, p.request)
		if err != nil {
			return err
		}
	}
	p.next.Actor = run.Actor()
	state := p.restoreState
	state.Last, state.Current = p.lastApplied(), &p.next
	if err := c.state.save(ctx, state, p.rev); err != nil {
		return err
	}
	c.n.Event(api.EventRecovery, "", run.Actor(), "%s has begun", p.next)
	return nil
}

// archivePresentState makes the primary archive its newest commits, so that they stay restorable. It returns false without an error
// if the restore may begin although they are not archived.
func (c *coordinator) archivePresentState(ctx context.Context, run *ops.Run, p preflight) (isArchived bool, err error) {
	if p.leader == "" {
		return false, nil
	}
	run.Report("%s: archiving the newest WAL", p.leader)
	err = archivewal.On(ctx, c.n, p.leader)
	if err == nil {
		return true, nil
	}
	// A broken database accepts no connection, and that must not prevent its restore to an earlier state.
	rewindsBrokenPrimary := errors.As(err, new(*pgconn.ConnectError)) && !p.to.IsLatest()
	if !p.undo && !rewindsBrokenPrimary {
		return false, errNotArchived(err)
	}
	run.Report("warning: the last commits may not be archived: %v", err)
	return false, nil
}

// recheck confirms everything that allowed the restore, because the copy may have taken hours. It returns the present record of
// restores, with its etcd revision.
func (c *coordinator) recheck(ctx context.Context, before request) (restoreState, int64, error) {
	now := before
	rev, err := c.observe(ctx, &now)
	if err != nil {
		return restoreState{}, 0, err
	}
	next, err := decideStep(now)
	if err != nil {
		return restoreState{}, 0, err
	}
	if next != stepBegin || now.leader != before.leader {
		return restoreState{}, 0, cluster.Errorf(cluster.CodeConflict, "the primary changed during the copy: repeat the command")
	}
	return now.restoreState, rev, nil
}

// prepareOn runs [PrepareTask] for a restore that has not begun.
func prepareOn(ctx context.Context, n *node.Node, run *ops.Run, op operation) error {
	m, err := n.Member(op.Node)
	if err != nil {
		return err
	}
	run.IfAborted("the database is unchanged, and %s deletes its copy", op.Node)
	if op.rewinds() { // repeat what the plan says, because --yes skips it
		run.Report("warning: commits succeed during the copy and are then discarded: to prevent them, cancel and run %s --offline",
			op.resumeCommand())
	}
	run.Report("%s: restoring into a new directory; the cluster keeps serving clients", op.Node)
	_, err = worker.WithNodeProgress(ctx, n, run, m,
		func() (node.None, error) { return PrepareTask.RunOn(ctx, n, m, PrepareRequest{op.ID, op.Target}) })
	if err != nil {
		return message.NodeError(op.Node, err)
	}
	return nil
}

func errNotArchived(cause error) error {
	return cluster.Errorf(cluster.CodeUnavailable,
		"the primary cannot archive its newest WAL, and a restore would lose those commits: %s; see pgha status", cause)
}
