package hostevents

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
)

// A load balancer keeps established sessions. A switchover closes neither pooled sessions nor, if the notice is for a replica,
// any session at all.

const drainPollInterval = 50 * time.Millisecond

type closeRequest struct {
	Addr netip.Addr `json:"address"` // of the host that will be interrupted
	// MinAge spares clients that have reconnected to that host, and so do not follow the load balancer.
	MinAge time.Duration `json:"min_age"`
}

var closeTask = node.Task[closeRequest, node.None]{Name: "close-host-sessions", Timeout: 90 * time.Second, Urgent: true}

// closeSQL returns one row for each session through or on the host. Backups and pgha's operations use the spared roles.
const closeSQL = `SELECT CASE WHEN state = 'idle' THEN pg_terminate_backend(pid) END FROM pg_stat_activity
	WHERE backend_type = 'client backend' AND client_addr IS NOT NULL AND (client_addr = $1 OR $2) AND backend_start < $3
	AND usename <> ALL($4)`

// registerTasks serves the requests of a node that has a notice.
func (m *Manager) registerTasks() {
	closeTask.Register(m.n, func(ctx context.Context, req closeRequest) (none node.None, err error) {
		before := time.Now().Add(-req.MinAge)
		c, err := m.n.ConnectLocalPostgres(ctx)
		if err != nil {
			return none, err
		}
		defer func() { _ = c.Close(ctx) }()
		return none, m.drain(ctx, func() (int, error) {
			tag, err := c.Exec(ctx, closeSQL, req.Addr, req.Addr == m.n.Config.Address, before,
				[]string{patroni.Superuser, patroni.RewindUser})
			return int(tag.RowsAffected()), err
		})
	})
}

// drain repeats closeIdle until it finds no session. A transaction that outlasts the drain time is left to wait through the pause.
func (m *Manager) drain(ctx context.Context, closeIdle func() (found int, err error)) error {
	deadline := time.Now().Add(m.n.World().Settings.DrainFor(config.DefaultDrain))
	for {
		if found, err := closeIdle(); err != nil || found == 0 || time.Now().After(deadline) {
			return err
		}
		if !poll.Sleep(ctx, drainPollInterval) {
			return ctx.Err()
		}
	}
}

// closeSessions closes the idle sessions that depend on this host and began before the given time.
func (r *responder) closeSessions(ctx context.Context, before time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, 2*closeTask.Timeout)
	defer cancel()
	if err := r.drain(ctx, r.Programs.PoolerClientCloser(ctx, r.Kernel)); err != nil {
		return fmt.Errorf("close the pooler's idle sessions: %w", err)
	}
	for name, result := range closeTask.RunOnAll(ctx, r.n, closeRequest{Addr: r.n.Config.Address, MinAge: time.Since(before)}) {
		// A replica that is down or restarting has no sessions.
		if result.Err != nil && name == r.n.World().View.Leader {
			return fmt.Errorf("close idle sessions on %s: %w", name, result.Err)
		}
	}
	return nil
}
