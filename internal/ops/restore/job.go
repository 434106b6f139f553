package restore

import (
	"context"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/pgtool"
)

// checkJobName is the only job that gives way to others, because it can take days under load and is repeated on a schedule.
const checkJobName = "the restore check"

// beginJob is [Manager.beginIdleJob] for work that an operator waits for. It first ends a restore check.
func (m *Manager) beginJob(ctx context.Context, job string) (context.Context, func(), error) {
	if ended := m.cancelCheck(job); ended != nil {
		select {
		case <-ended:
		case <-ctx.Done():
			return nil, nil, context.Cause(ctx)
		}
	}
	return m.beginIdleJob(ctx, job)
}

// cancelCheck returns nil if no restore check runs, or else a channel that is closed when the check has deleted its copy.
func (m *Manager) cancelCheck(job string) <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.currentJob != checkJobName {
		return nil
	}
	m.cancelJob(cluster.Errorf(cluster.CodeUnavailable, "%s gave way to %s: repeat it afterwards", checkJobName, job))
	return m.jobEnded
}

// beginIdleJob admits one job at a time on this node. The returned context is also canceled when the daemon stops.
func (m *Manager) beginIdleJob(ctx context.Context, job string) (context.Context, func(), error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.daemonCtx.Err() != nil:
		return nil, nil, cluster.Errorf(cluster.CodeUnavailable, "the daemon on %s is stopping", m.n.Config.Name)
	case m.currentJob != "":
		const format = "%s has to wait on %s: %s is in progress; follow or cancel it with pgha operation"
		return nil, nil, cluster.Errorf(cluster.CodeConflict, format, job, m.n.Config.Name, m.currentJob)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	m.currentJob, m.progress = job, Progress{}
	m.cancelJob, m.jobEnded = cancel, make(chan struct{})
	m.jobs.Add(1)
	stop := context.AfterFunc(m.daemonCtx, func() { cancel(node.ErrDaemonStopping) })
	return ctx, func() {
		stop()
		cancel(nil)
		m.mu.Lock()
		defer m.mu.Unlock()
		m.currentJob, m.progress = "", Progress{}
		close(m.jobEnded)
		m.jobs.Done()
	}, nil
}

// blockingJob returns the job because of which [Manager.beginJob] would refuse another, or "".
func (m *Manager) blockingJob() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.currentJob == checkJobName {
		return ""
	}
	return m.currentJob
}

// checkCopyBytes returns the space on the data disk that a running restore check would give to another job.
func (m *Manager) checkCopyBytes() uint64 {
	m.mu.Lock()
	isChecking := m.currentJob == checkJobName
	m.mu.Unlock()
	if !isChecking {
		return 0
	}
	size, _ := pgtool.DirSize(m.workspace(checkName).Dir) // 0 after an error
	return uint64(size)
}
