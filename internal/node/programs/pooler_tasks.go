package programs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"time"

	"pgha/api"
	"pgha/internal/base/apt"
	"pgha/internal/base/host"
	"pgha/internal/base/poll"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/supervisor"
	"pgha/systemd"
)

const (
	// poolerUser is PgBouncer's operating system user.
	poolerUser              = "pgha-pooler"
	poolerInstallRetryDelay = time.Minute
	// drainTimeout bounds the wait for PgBouncer to close idle connections, which it does three times a second. Clients wait
	// meanwhile, even for an unreachable node.
	drainTimeout = 700 * time.Millisecond
	// resumeTimeout bounds the request to resume pooling.
	resumeTimeout = 2 * time.Second
	// maxDrainDuration limits how long PgBouncer opens a connection per transaction if no node takes over.
	maxDrainDuration = 30 * time.Second
)

// lookupPoolerUser returns PgBouncer's user. It fails if the package or the user is missing.
func lookupPoolerUser() (*supervisor.User, error) {
	if _, err := os.Stat(poolerBin); err != nil {
		return nil, fmt.Errorf("PgBouncer is not installed here yet: %w", err)
	}
	c, err := host.LocalCredential(poolerUser)
	if err != nil {
		return nil, fmt.Errorf("PgBouncer is not prepared here yet: %w", err)
	}
	return &supervisor.User{UID: c.Uid, GID: c.Gid, Groups: c.Groups}, nil
}

// installPooler installs PgBouncer if it is missing and creates its user. The service of a newly installed package is disabled;
// an existing service is left alone.
func installPooler(ctx context.Context, p config.Paths, out io.Writer) error {
	if _, err := os.Stat(poolerBin); errors.Is(err, fs.ErrNotExist) {
		if err := apt.InstallPackages(ctx, []apt.Package{{Name: "pgbouncer", Purpose: "keeps clients' connections"}}, out); err != nil {
			return err
		}
		if _, err := systemd.Quiesce(ctx, p.Units(), "pgbouncer.service"); err != nil {
			return err
		}
	}
	return host.EnsureUser(ctx, poolerUser)
}

// installPoolerAsync installs PgBouncer in the background, on a node that was down when the pooler was enabled or joined later.
func (m *Manager) installPoolerAsync(ctx context.Context) {
	if !m.pooler.installing.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer m.pooler.installing.Store(false)
		err := m.runOnHost(ctx, hostInstallPooler)
		m.n.ProblemContext(ctx, api.CodePoolerInstall, err)
		if err != nil {
			poll.Sleep(ctx, poolerInstallRetryDelay)
		}
		m.n.Wake()
	}()
}

// PreparePooler makes sure that PgBouncer can run on this node.
func (m *Manager) PreparePooler(ctx context.Context) error {
	if m.pooler.process.Load() != nil {
		return nil // already running
	}
	for _, ip := range []string{"127.0.0.1", "127.0.0.2"} {
		l, err := (&net.ListenConfig{}).Listen(ctx, "tcp4", fmt.Sprintf("%s:%d", ip, poolerPort))
		if err != nil {
			return cluster.Errorf(cluster.CodeConflict, "the pooler needs port %d of %s on %s, which is taken: %s; free it and try again",
				poolerPort, ip, m.n.Config.Name, rootCause(err))
		}
		_ = l.Close()
	}
	if _, err := lookupPoolerUser(); err == nil {
		return nil
	}
	// Ignore cancellation to avoid a partial installation.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), PackagesTimeout)
	defer cancel()
	if err := m.runOnHost(ctx, hostInstallPooler); err != nil {
		return cluster.Errorf(cluster.CodeConflict,
			"PgBouncer cannot be installed on %s: %v; install the package pgbouncer there and try again", m.n.Config.Name, err)
	}
	return nil
}

// rootCause returns the message of the innermost wrapped error.
func rootCause(err error) string {
	for next := errors.Unwrap(err); next != nil; next = errors.Unwrap(err) {
		err = next
	}
	return err.Error()
}

// DrainPoolers makes every PgBouncer release its connections to this node's PostgreSQL, which is about to stop and accepts no new
// connections. Pooled clients then stay connected and wait instead of seeing errors.
func (m *Manager) DrainPoolers(ctx context.Context) {
	m.runOnPoolers(ctx, drainPoolerTask, "a PgBouncer may lose connections")
}

// ResumePoolers undoes DrainPoolers when the primary does not change.
func (m *Manager) ResumePoolers(ctx context.Context) {
	m.runOnPoolers(ctx, resumePoolerTask, resumeFailedMessage)
}

const resumeFailedMessage = "a PgBouncer still opens a server connection for each transaction"

// runOnPoolers runs task on all data nodes if transaction pooling is on, and logs warning for each failure.
func (m *Manager) runOnPoolers(ctx context.Context, task node.Task[node.None, node.None], warning string) {
	if !isTransactionPooling(m.n.World().Settings) {
		return
	}
	for name, a := range task.RunOnAll(ctx, m.n, node.None{}) {
		if a.Err != nil && ctx.Err() == nil {
			m.n.Log.Warn(warning, "node", name, "err", a.Err)
		}
	}
}

func (m *Manager) drainLocalPooler(ctx context.Context, _ node.None) (none node.None, err error) {
	if m.pooler.process.Load() == nil {
		return none, nil
	}
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	drainID := m.pooler.drainCount.Add(1)
	go m.resumePoolerAfterSwitchover(drainID, m.host.Gate().Owner)
	return none, m.PoolerConsole().Drain(ctx)
}

// resumePoolerAfterSwitchover resumes pooling as soon as another node is the primary. If this daemon exits first, the next daemon does so.
func (m *Manager) resumePoolerAfterSwitchover(drainID int64, oldOwner string) {
	ctx, cancel := context.WithTimeout(context.Background(), maxDrainDuration)
	defer cancel()
	poll.Holds(ctx, 50*time.Millisecond, 0, func() bool {
		st := m.host.Gate()
		return st.Owner != oldOwner && st.State == gate.Open
	})
	if m.pooler.drainCount.Load() != drainID {
		return // superseded by a later drain
	}
	if _, err := m.resumeLocalPooler(context.Background(), node.None{}); err != nil {
		m.n.Log.Warn(resumeFailedMessage, "node", m.n.Config.Name, "err", err)
	}
}

func (m *Manager) resumeLocalPooler(ctx context.Context, _ node.None) (none node.None, err error) {
	if m.pooler.process.Load() == nil {
		return none, nil
	}
	ctx, cancel := context.WithTimeout(ctx, resumeTimeout)
	defer cancel()
	return none, m.PoolerConsole().Undrain(ctx)
}
