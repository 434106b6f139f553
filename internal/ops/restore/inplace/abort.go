package inplace

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
)

// abortTimeout bounds the rollback of an interrupted restore, unless PostgreSQL is stopping or recovering.
const abortTimeout = 2 * time.Minute

// abort cancels an operation that has not moved any data, or whose node was removed from the cluster, and restarts PostgreSQL on
// the unchanged data. It runs even if ctx is canceled.
func (c *coordinator) abort(ctx context.Context, run *ops.Run, nodeRemoved bool) error {
	n := c.n
	ctx, cancel := n.WhileWorking(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	state, rev, err := c.state.FetchWithRetry(ctx)
	if err != nil {
		return err
	}
	if state.Current == nil {
		return nil
	}
	op := *state.Current
	if !op.isBeforeSwap() && !nodeRemoved {
		return nil // the data may be moved, so the operation must be resumed
	}
	var extraOps []clientv3.Op
	if nodeRemoved && !state.status().Serves { // the replicas stopped earlier and are not in sync
		extraOps = deletePatroniKeys(n, patroni.KeyStatus, patroni.KeySync, patroni.KeyFailover, patroni.KeyHistory)
	}
	state = state.afterAbort()
	if err := c.state.save(ctx, state, rev, extraOps...); err != nil {
		return err
	}
	if op.Rescue != nil { // there was no primary, so none will return
		n.Event(api.EventRecovery, "", run.Actor(), "%s was cancelled", op)
		run.IfAborted("the restore has changed nothing")
		return nil
	}
	run.Report("rolling back: PostgreSQL restarts with its data unchanged")
	n.Event(api.EventRecovery, "", run.Actor(), "%s was cancelled: PostgreSQL resumes with its data unchanged", op)
	run.IfAborted("PostgreSQL restarts with its data unchanged: pgha status")
	err = poll.Report(ctx, run, time.Second, "wait for the primary", func(ctx context.Context) (string, bool, error) {
		l, err := n.Leadership(ctx)
		return "", err == nil && l.Serving() != "", nil
	})
	if err == nil {
		run.IfAborted("the database is unchanged")
	}
	return err
}
