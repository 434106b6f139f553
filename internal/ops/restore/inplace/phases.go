package inplace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/worker"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/advice"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/external"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
)

// runPhases runs the remaining phases of the stored operation.
func (c *coordinator) runPhases(ctx context.Context, n *node.Node, run *ops.Run) (out api.Restored, err error) {
	var formerUsers external.Users // unknown after an interruption
	for {
		state, rev, err := c.state.FetchWithRetry(ctx)
		if err != nil {
			return out, err
		}
		if state.Current == nil {
			return out, cluster.Errorf(cluster.CodeConflict, "the restore was ended by another command: see pgha events")
		}
		op := *state.Current
		member, err := n.Member(op.Node)
		if err != nil {
			return out, cluster.Errorf(cluster.CodeConflict, "%s is no longer a member, and %s ran there: pgha restore undo",
				op.Node, op)
		}
		op.declare(n, run)
		run.IfAborted("%s has not finished: resume with %s, see pgha status", op, op.resumeCommand())
		var extraOps []clientv3.Op
		switch op.Phase {
		case phaseStopReplicas:
			formerUsers = op.readUsers(ctx, n)
			if err := haltReplicas(ctx, n, run, op); err != nil {
				return out, errors.Join(err, c.abort(ctx, n, run, false))
			}
			op.Phase = phaseRestore
		case phaseRestore:
			result, err := c.rebuildOn(ctx, n, run, member, &op)
			if err != nil {
				return out, errors.Join(message.NodeError(op.Node, err), c.abort(ctx, n, run, false))
			}
			op.Phase = phaseSwap
			if !op.Discard {
				run.Report("%s: the restored data is verified: %d databases, %s%s",
					op.Node, result.Databases, message.Bytes(result.Size), message.LastCommit(result.Newest))
				op.Newest = result.Newest
			}
		case phaseSwap:
			if op.Discard {
				run.Report("%s: overwriting the current data with the state of %s", member.Name, cmp.Or(op.To, "before the last restore"))
				_, err = runRebuild(ctx, n, run, member)
			}
			var result engine.Result
			if err == nil {
				result, err = SwapTask.RunOn(ctx, n, member, node.None{})
			}
			if err != nil {
				run.IfAborted("%s", op.recoveryAdvice(advice.RemoveCommand(n.Status(ctx).Members, op.Node)))
				return out, message.NodeError(op.Node, err)
			}
			fork, former := op.forkTo(result.Timeline)
			op.Newest = result.Newest
			run.Report("%s: the restored data is in place; %s", op.Node, former)
			result.Report(func(format string, args ...any) { run.Report("%s: %s", op.Node, fmt.Sprintf(format, args...)) })
			state.Forks = append(state.Forks, fork)
			extraOps, err = op.switchTimeline(ctx, n, result.Timeline)
			if err != nil {
				return out, err
			}
			n.Event(api.EventRecovery, op.Node, run.Actor(), "%s: the data was replaced%s; %s",
				op, message.LastCommit(result.Newest), former)
			op.Phase = phaseStart
		case phaseStart:
			if err := awaitPrimary(ctx, n, run, op.Node); err != nil {
				return out, err
			}
			run.Report("%s: clients are served", op.Node)
			op.reportRevivedAccess(ctx, n, run, formerUsers)
			op.Phase = phaseFollow
		case phaseFollow:
			if out, err = c.finish(ctx, n, run, op); err != nil {
				return out, err
			}
			state.Current, state.Last = nil, &op
			return out, c.saveFinished(ctx, run, state, rev)
		}
		state.Current = &op
		if err := c.state.save(ctx, state, rev, extraOps...); err != nil {
			return out, err
		}
	}
}

// haltReplicas stops all failover candidates before the primary stops.
func haltReplicas(ctx context.Context, n *node.Node, run *ops.Run, op operation) error {
	for _, m := range n.World().Members {
		if m.Role != cluster.RoleData || m.Name == op.Node || !op.needs(m.Name) {
			continue
		}
		run.Report("%s: stopping PostgreSQL", m.Name)
		if _, err := HaltTask.RunOn(ctx, n, m, node.None{}); err != nil {
			return message.NodeError(m.Name, err)
		}
	}
	if op.Undo {
		return nil // an undo uses the former data
	}
	l, err := n.Leadership(ctx)
	switch {
	case err != nil:
		return err
	case op.Rescue != nil && l.Serving() != "":
		return cluster.Errorf(cluster.CodeConflict, "%s has become the primary: see pgha status", l.Serving())
	case op.Rescue != nil:
	case l.Record.Owner != op.Node:
		return cluster.Errorf(cluster.CodeConflict, "%s is no longer the primary: repeat the command", op.Node)
	case l.Serving() == "" && op.Target.IsLatest():
		return cluster.Errorf(cluster.CodeConflict,
			"the primary %s has failed, and the last commits may be only on its disk: see pgha status", op.Node)
	}
	return nil
}

// rebuildOn stops the primary and builds the restored data next to its data.
func (c *coordinator) rebuildOn(ctx context.Context, n *node.Node, run *ops.Run, member cluster.Member, op *operation,
) (out engine.Result, err error) {
	run.Report("%s: stopping PostgreSQL; the outage begins", member.Name)
	halted, err := HaltTask.RunOn(ctx, n, member, node.None{})
	if err != nil {
		return out, err
	}
	op.Stopped, op.StoppedTimeline = halted.At, halted.Timeline
	op.SegmentSize, op.CleanShutdown = halted.SegmentSize, halted.Clean
	switch {
	case op.Rescue != nil:
		run.Report("%s: restoring from the repository", member.Name)
	case op.Discard:
		run.Report("%s: archiving the remaining WAL", member.Name)
	case op.FromRepo:
		run.Report("%s: recovering the state before the last restore from the repository, "+
			"because the former data is deleted or unusable", member.Name)
	case op.Undo:
		run.Report("%s: starting the former data on a new timeline", member.Name)
	default:
		run.Report("%s: archiving the last WAL and completing the restore to %s", member.Name, op.To)
	}
	return runRebuild(ctx, n, run, member)
}

func runRebuild(ctx context.Context, n *node.Node, run *ops.Run, member cluster.Member) (engine.Result, error) {
	return worker.WithNodeProgress(ctx, n, run, member,
		func() (engine.Result, error) { return RebuildTask.RunOn(ctx, n, member, node.None{}) })
}

// forkTo returns the record of the switch to a timeline, and says where the former data is.
func (op operation) forkTo(timeline uint32) (fork selection.Fork, former string) {
	fork = selection.Fork{At: op.Stopped, From: op.StoppedTimeline, To: timeline, Description: op.String(), Node: op.Node}
	switch {
	case op.WasEmpty:
		return fork, "there was no former data"
	case op.Discard:
		return fork, "the former data was overwritten"
	}
	if !op.keepsFormerData() {
		fork.Aside = op.Aside
	}
	return fork, "the former data is in " + op.Aside
}

// deletePatroniKeys returns etcd operations that delete Patroni's state of another timeline, which would prevent any promotion.
func deletePatroniKeys(n *node.Node, keys ...string) (ops []clientv3.Op) {
	for _, key := range keys {
		ops = append(ops, clientv3.OpDelete(patroni.Prefix(n.Config.Cluster)+key))
	}
	return ops
}

// awaitPrimary waits until the named node serves clients.
func awaitPrimary(ctx context.Context, n *node.Node, run *ops.Run, name string) error {
	wake, since := switchover.NewPatroniWaker(n), time.Now()
	return poll.Report(ctx, run, 200*time.Millisecond, "wait for PostgreSQL on "+name, func(ctx context.Context) (string, bool, error) {
		// A former owner can reopen its gate just before its PostgreSQL is promoted.
		if m, err := n.Primary(ctx); err == nil && m.Name == name && n.PostgresReport(ctx, m.Addr, m.Ports.Patroni).Role == api.Primary {
			return "", true, nil
		}
		wake(ctx, name)
		if time.Since(since) > time.Minute {
			return "for PostgreSQL on " + name + " longer than expected: see pgha logs patroni there", false, nil
		}
		return "for PostgreSQL to start on " + name, false, nil
	})
}
