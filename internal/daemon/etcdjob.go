package daemon

import (
	"context"
	"fmt"
	"time"
)

// etcdJob is done while no etcd member runs in this daemon.
type etcdJob struct {
	run  func(context.Context) error
	done chan error
}

// errEtcdJob ends the supervision of etcd for a job.
type errEtcdJob struct{ etcdJob }

func (errEtcdJob) Error() string { return "etcd is stopped for a recovery" }

// withoutEtcd stops the etcd member, runs f, and has it started again.
func (n *Daemon) withoutEtcd(ctx context.Context, f func(context.Context) error) error {
	job := etcdJob{run: f, done: make(chan error, 1)}
	wait, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	select {
	case n.etcdJobs <- job:
	case <-wait.Done():
		return fmt.Errorf("stop etcd: %w", wait.Err())
	}
	return <-job.done
}

// etcdPause waits before etcd is started again; a job is done meanwhile. It says
// whether to go on.
func (n *Daemon) etcdPause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case job := <-n.etcdJobs:
		job.done <- job.run(ctx)
	case <-n.standing.Bar():
	case <-t.C:
	}
	return ctx.Err() == nil
}

// jobsOnly does jobs until ctx ends, on a node whose etcd must not run.
func (n *Daemon) jobsOnly(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case job := <-n.etcdJobs:
			job.done <- job.run(ctx)
		}
	}
}
