package programs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"

	"pgha/api"
	"pgha/internal/base/apt"
	"pgha/internal/base/host"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/supervisor"
	"pgha/systemd"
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
		if err := apt.Reinstall(ctx, "pgbouncer", out); err != nil {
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
