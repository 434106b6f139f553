package inplace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/advice"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/external"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/worker"
	"pgha/internal/ops/switchover"
)

// stage is one phase of the stored operation. Each phase is a method that does the work, and then sets op.Phase to the next phase.
type stage struct {
	*coordinator
	run    *ops.Run
	member cluster.Member // op.Node

	// record and rev are what etcd had when the phase began. save writes record back with op, and with etcdWrites in one transaction.
	record     restoreState
	rev        int64
	op         operation
	etcdWrites []clientv3.Op
}

// runPhases runs the remaining phases of the stored operation. It reads the operation before each phase, and stores it afterwards.
func (c *coordinator) runPhases(ctx context.Context, run *ops.Run) (api.Restored, error) {
	var formerUsers external.Users // stays nil if an interrupted restore resumes after its first phase
	for {
		s, err := c.loadStage(ctx, run)
		if err != nil {
			return api.Restored{}, err
		}
		switch s.op.Phase {
		case phaseStopReplicas:
			formerUsers = s.op.readUsers(ctx, c.n)
			err = s.stopReplicas(ctx)
		case phaseRestore:
			err = s.restoreData(ctx)
		case phaseSwap:
			err = s.swapData(ctx)
		case phaseStart:
			err = s.startPrimary(ctx, formerUsers)
		case phaseFollow:
			return s.finish(ctx)
		default:
			err = cluster.Errorf(cluster.CodeConflict,
				"%s is in the phase %q, which this version of pgha does not know: resume it on a node with the newest version",
				s.op, s.op.Phase)
		}
		if err == nil {
			err = s.save(ctx)
		}
		if err != nil {
			return api.Restored{}, err
		}
	}
}

// loadStage reads the current operation from etcd, and tells the runner what it needs and how to resume it.
func (c *coordinator) loadStage(ctx context.Context, run *ops.Run) (*stage, error) {
	record, rev, err := c.state.FetchWithRetry(ctx)
	if err != nil {
		return nil, err
	}
	if record.Current == nil {
		return nil, cluster.Errorf(cluster.CodeConflict, "the restore was ended by another command: see pgha events")
	}
	op := *record.Current
	member, err := c.n.Member(op.Node)
	if err != nil {
		return nil, cluster.Errorf(cluster.CodeConflict, "%s is no longer a member, and %s ran there: pgha restore undo", op.Node, op)
	}
	op.declare(c.n, run)
	run.IfAborted("%s has not finished: resume with %s, see pgha status", op, op.resumeCommand())
	return &stage{coordinator: c, run: run, member: member, record: record, rev: rev, op: op}, nil
}

// save stores the result of the phase.
func (s *stage) save(ctx context.Context) error {
	s.record.Current = &s.op
	return s.state.save(ctx, s.record, s.rev, s.etcdWrites...)
}

// rollBack aborts the operation after a failure that has left all data in its place.
func (s *stage) rollBack(ctx context.Context, cause error) error {
	const nodeRemoved = false
	return errors.Join(cause, s.abort(ctx, s.run, nodeRemoved))
}

// stopReplicas is [phaseStopReplicas]. It stops all failover candidates before the primary stops.
func (s *stage) stopReplicas(ctx context.Context) error {
	for _, m := range s.n.World().Members {
		isReplica := m.Role == cluster.RoleData && m.Name != s.op.Node
		if !isReplica || !s.op.needs(m.Name) {
			continue
		}
		s.run.Report("%s: stopping PostgreSQL", m.Name)
		if _, err := HaltTask.RunOn(ctx, s.n, m, node.None{}); err != nil {
			return s.rollBack(ctx, message.NodeError(m.Name, err))
		}
	}
	if err := s.checkPrimaryUnchanged(ctx); err != nil {
		return s.rollBack(ctx, err)
	}
	s.op.Phase = phaseRestore
	return nil
}

// checkPrimaryUnchanged refuses to go on if a failover or a crash has happened since the operation chose its node.
func (s *stage) checkPrimaryUnchanged(ctx context.Context) error {
	if s.op.Undo {
		return nil // it does not need the present primary's commits
	}
	l, err := s.n.Leadership(ctx)
	switch {
	case err != nil:
		return err
	case s.op.Rescue != nil && l.Serving() != "":
		return cluster.Errorf(cluster.CodeConflict, "%s has become the primary: see pgha status", l.Serving())
	case s.op.Rescue != nil:
		return nil // there is still no primary
	case l.Record.Owner != s.op.Node:
		return cluster.Errorf(cluster.CodeConflict, "%s is no longer the primary: repeat the command", s.op.Node)
	case l.Serving() == "" && s.op.Target.IsLatest():
		return cluster.Errorf(cluster.CodeConflict,
			"the primary %s has failed, and the last commits may be only on its disk: see pgha status", s.op.Node)
	}
	return nil
}

// restoreData is [phaseRestore]. It stops the primary and builds the restored data next to its data.
// With --discard, the node only checks that it can overwrite its data in the next phase.
func (s *stage) restoreData(ctx context.Context) error {
	op := &s.op
	s.run.Report("%s: stopping PostgreSQL; the outage begins", op.Node)
	halted, err := HaltTask.RunOn(ctx, s.n, s.member, node.None{})
	if err != nil {
		return s.rollBack(ctx, message.NodeError(op.Node, err))
	}
	op.Stopped, op.StoppedTimeline = halted.At, halted.Timeline
	op.SegmentSize, op.CleanShutdown = halted.SegmentSize, halted.Clean
	s.run.Report("%s: %s", op.Node, op.describeRebuild())
	result, err := s.runRebuild(ctx)
	if err != nil {
		return s.rollBack(ctx, message.NodeError(op.Node, err))
	}
	if !op.Discard {
		s.run.Report("%s: the restored data is verified: %d databases, %s%s",
			op.Node, result.Databases, message.Bytes(result.Size), message.LastCommit(result.Newest))
		op.Newest = result.Newest
	}
	op.Phase = phaseSwap
	return nil
}

// describeRebuild says what the node does in [phaseRestore].
func (op operation) describeRebuild() string {
	switch {
	case op.Rescue != nil:
		return "restoring from the repository"
	case op.Discard:
		return "archiving the remaining WAL"
	case op.FromRepo:
		return "recovering the state before the last restore from the repository, because the former data is deleted or unusable"
	case op.Undo:
		return "starting the former data on a new timeline"
	}
	return "archiving the last WAL and completing the restore to " + op.To
}

func (s *stage) runRebuild(ctx context.Context) (engine.Result, error) {
	rebuild := func() (engine.Result, error) { return RebuildTask.RunOn(ctx, s.n, s.member, node.None{}) }
	return worker.WithNodeProgress(ctx, s.n, s.run, s.member, rebuild)
}

// swapData is [phaseSwap]. It puts the restored data in place, and records the new timeline.
// A failure is not rolled back, because the live data may already be moved or overwritten.
func (s *stage) swapData(ctx context.Context) error {
	op := &s.op
	result, err := s.replaceLiveData(ctx)
	if err != nil {
		s.run.IfAborted("%s", op.recoveryAdvice(advice.RemoveCommand(s.n.Status(ctx).Members, op.Node)))
		return message.NodeError(op.Node, err)
	}
	fork, whereFormerIs := op.forkTo(result.Timeline)
	op.Newest = result.Newest
	s.run.Report("%s: the restored data is in place; %s", op.Node, whereFormerIs)
	result.Report(func(format string, args ...any) { s.run.Report("%s: %s", op.Node, fmt.Sprintf(format, args...)) })
	s.record.Forks = append(s.record.Forks, fork)
	s.etcdWrites, err = op.switchTimeline(ctx, s.n, result.Timeline)
	if err != nil {
		return err
	}
	s.n.Event(api.EventRecovery, op.Node, s.run.Actor(), "%s: the data was replaced%s; %s",
		*op, message.LastCommit(result.Newest), whereFormerIs)
	op.Phase = phaseStart
	return nil
}

func (s *stage) replaceLiveData(ctx context.Context) (engine.Result, error) {
	if s.op.Discard {
		s.run.Report("%s: overwriting the current data with the state of %s", s.op.Node, cmp.Or(s.op.To, "before the last restore"))
		if _, err := s.runRebuild(ctx); err != nil {
			return engine.Result{}, err
		}
	}
	return SwapTask.RunOn(ctx, s.n, s.member, node.None{})
}

// startPrimary is [phaseStart], in which the restoring node lets Patroni start by itself. It waits until clients are served, and
// warns of the access that the restore has given back to users, such as a dropped role or an old password.
func (s *stage) startPrimary(ctx context.Context, formerUsers external.Users) error {
	if err := awaitPrimary(ctx, s.n, s.run, s.op.Node); err != nil {
		return err
	}
	s.run.Report("%s: clients are served", s.op.Node)
	s.op.reportRevivedAccess(ctx, s.n, s.run, formerUsers)
	s.op.Phase = phaseFollow
	return nil
}

// awaitPrimary waits until the named node serves clients.
func awaitPrimary(ctx context.Context, n *node.Node, run *ops.Run, name string) error {
	wake, since := switchover.NewPatroniWaker(n), time.Now()
	return poll.Report(ctx, run, 200*time.Millisecond, "wait for PostgreSQL on "+name, func(ctx context.Context) (string, bool, error) {
		// Ask PostgreSQL too: the last primary can open its gate again just before its PostgreSQL is promoted.
		m, err := n.Primary(ctx)
		if isNamed := err == nil && m.Name == name; isNamed && n.PostgresReport(ctx, m.Addr, m.Ports.Patroni).Role == api.Primary {
			return "", true, nil
		}
		wake(ctx, name)
		if time.Since(since) > time.Minute {
			return "for PostgreSQL on " + name + " longer than expected: see pgha logs patroni there", false, nil
		}
		return "for PostgreSQL to start on " + name, false, nil
	})
}
