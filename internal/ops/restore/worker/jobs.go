package worker

import (
	"context"
	"sync"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// CheckJobName is the only job that gives way to others, because it can take days under load and is repeated on a schedule.
const CheckJobName = "the restore check"

// Jobs admits one job at a time on this node, such as a restore or the deletion of a copy, and records its progress.
type Jobs struct {
	n *node.Node

	daemonCtx context.Context
	cancel    context.CancelFunc
	running   sync.WaitGroup

	mu         sync.Mutex
	currentJob string // "" when idle
	cancelJob  context.CancelCauseFunc
	jobEnded   chan struct{}
	progress   Progress
}

// NewJobs returns a node's Jobs, which refuses all jobs until [Jobs.Open] is called.
func NewJobs(n *node.Node) *Jobs {
	j := &Jobs{n: n, currentJob: "the cleanup at startup"}
	j.daemonCtx, j.cancel = context.WithCancel(context.Background())
	return j
}

// Open admits jobs from now on. Call it once, when the previous daemon's copies are deleted.
func (j *Jobs) Open() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.currentJob = ""
}

// Close refuses new jobs, cancels the running work and waits for its end.
func (j *Jobs) Close() {
	j.mu.Lock()
	j.cancel()
	j.mu.Unlock()
	j.running.Wait()
}

// DaemonContext returns a context that [Jobs.Close] cancels.
func (j *Jobs) DaemonContext() context.Context { return j.daemonCtx }

// Go lets a running job start work that outlasts it. [Jobs.Close] waits for that work too.
func (j *Jobs) Go(work func()) { j.running.Go(work) }

// Begin is [Jobs.BeginIdle] for work that an operator waits for. It first ends a restore check.
func (j *Jobs) Begin(ctx context.Context, job string) (context.Context, func(), error) {
	if ended := j.CancelCheck(job); ended != nil {
		select {
		case <-ended:
		case <-ctx.Done():
			return nil, nil, context.Cause(ctx)
		}
	}
	return j.BeginIdle(ctx, job)
}

// CancelCheck returns nil if no restore check runs, or else a channel that is closed when the check has deleted its copy.
func (j *Jobs) CancelCheck(job string) <-chan struct{} {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.currentJob != CheckJobName {
		return nil
	}
	j.cancelJob(cluster.Errorf(cluster.CodeUnavailable, "%s gave way to %s: repeat it afterwards", CheckJobName, job))
	return j.jobEnded
}

// BeginIdle admits one job at a time on this node. The returned context is also canceled when the daemon stops.
func (j *Jobs) BeginIdle(ctx context.Context, job string) (context.Context, func(), error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case j.daemonCtx.Err() != nil:
		return nil, nil, cluster.Errorf(cluster.CodeUnavailable, "the daemon on %s is stopping", j.n.Config.Name)
	case j.currentJob != "":
		const format = "%s has to wait on %s: %s is in progress; follow or cancel it with pgha operation"
		return nil, nil, cluster.Errorf(cluster.CodeConflict, format, job, j.n.Config.Name, j.currentJob)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	j.currentJob, j.progress = job, Progress{}
	j.cancelJob, j.jobEnded = cancel, make(chan struct{})
	j.running.Add(1)
	stop := context.AfterFunc(j.daemonCtx, func() { cancel(node.ErrDaemonStopping) })
	return ctx, func() {
		stop()
		cancel(nil)
		j.mu.Lock()
		defer j.mu.Unlock()
		j.currentJob, j.progress = "", Progress{}
		close(j.jobEnded)
		j.running.Done()
	}, nil
}

// Blocking returns the job because of which [Jobs.Begin] would refuse another, or "".
func (j *Jobs) Blocking() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.currentJob == CheckJobName {
		return ""
	}
	return j.currentJob
}

func (j *Jobs) isChecking() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.currentJob == CheckJobName
}

// Now returns the time, by the majority's clock if this node's is wrong.
func Now(n *node.Node) time.Time { return n.Clock().Correct(time.Now()) }

// CleanupRetryDelay paces the attempts to delete a copy.
const CleanupRetryDelay = time.Minute
