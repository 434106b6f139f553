package etcd

import (
	"context"
	"fmt"
	"time"
)

// etcdJob is a function to run while the local etcd member is stopped.
type etcdJob struct {
	run  func(context.Context) error
	done chan error
}

// errEtcdJob makes superviseEtcd return so that a job can run.
type errEtcdJob struct{ etcdJob }

func (errEtcdJob) Error() string { return "etcd is stopped for a recovery" }

// WhileStopped stops the etcd member, runs f, and lets the member restart.
func (l *Local) WhileStopped(ctx context.Context, f func(context.Context) error) error {
	job := etcdJob{run: f, done: make(chan error, 1)}
	waitCtx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	select {
	case l.jobs <- job:
	case <-waitCtx.Done():
		return fmt.Errorf("stop etcd: %w", waitCtx.Err())
	}
	return <-job.done
}

// waitBeforeEtcdRetry waits for d, or runs a job that arrives sooner. It reports whether to continue.
func (l *Local) waitBeforeEtcdRetry(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case job := <-l.jobs:
		job.done <- job.run(ctx)
	case <-l.deps.SelfFence.FencedNotify():
	case <-t.C:
	}
	return ctx.Err() == nil
}

// serveEtcdJobs runs jobs while the node is fenced, or until ctx ends.
func (l *Local) serveEtcdJobs(ctx context.Context) {
	for l.deps.SelfFence.Fenced() != nil {
		select {
		case <-ctx.Done():
			return
		case job := <-l.jobs:
			job.done <- job.run(ctx)
		}
	}
}
