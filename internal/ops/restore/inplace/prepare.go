package inplace

import (
	"context"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/target"
	"pgha/internal/ops/restore/worker"
)

// An in-place restore copies and replays while the cluster still serves, so that the outage does not grow with the database.
// This step comes before the restore is stored in etcd: if it fails or is interrupted, nothing has changed.

// PrepareTask restores into a new directory on the primary's host while PostgreSQL runs.
var PrepareTask = node.Task[PrepareRequest, node.None]{Name: "prepare-restore"}

// PrepareRequest names the restore and its target.
type PrepareRequest struct {
	ID string        `json:"id"`
	To target.Target `json:"to"`
}

func errNotArchived(cause error) error {
	return cluster.Errorf(cluster.CodeUnavailable,
		"the primary cannot archive its newest WAL, and a restore would lose those commits: %s; see pgha status", cause)
}

// prepareOn runs [PrepareTask] for a restore that has not begun.
func prepareOn(ctx context.Context, n *node.Node, run *ops.Run, op operation) error {
	m, err := n.Member(op.Node)
	if err != nil {
		return err
	}
	run.IfAborted("the database is unchanged, and %s deletes its copy", op.Node)
	if op.rewinds() { // --yes skips the plan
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
