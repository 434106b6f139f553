package databases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/maintain"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgprogress"
)

// restartStallLimit applies to a restart of PostgreSQL, including WAL recovery.
const restartStallLimit = 30 * time.Minute

// Restart restarts PostgreSQL through the local Patroni and waits for it, even if ctx is canceled.
func (m *Manager) Restart(ctx context.Context) error {
	ctx, cancel := m.n.WhileWorking(context.WithoutCancel(ctx), restartStallLimit, m.n.Config.Name)
	defer cancel()
	err := m.n.PatroniAt(m.n.World(), m.n.Config.Address, m.n.Config.Ports.Patroni).Restart(ctx, false)
	var status *patroni.StatusError
	if errors.As(err, &status) {
		err = cluster.Errorf(cluster.CodeUnavailable, "Patroni says %q: see pgha logs postgres on %s", status.Message, m.n.Config.Name)
		if reason := m.readStartFailure(patroni.StartFailed).text; reason != "" && strings.Contains(status.Message, "restart failed") {
			err = cluster.Errorf(cluster.CodeUnavailable, "PostgreSQL does not start: %s", reason)
		}
	}
	return stall.Explain(ctx, err)
}

// Checkpoint does the work of a shutdown of the local PostgreSQL in advance, and reports its progress to ctx.
func (m *Manager) Checkpoint(ctx context.Context) error {
	maintain.FillSegment(ctx, m.n.Log, m.n.ConnectLocalPostgres)
	c, err := m.n.ConnectLocalPostgres(ctx)
	if err != nil {
		return fmt.Errorf("connect to PostgreSQL: %w", err)
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	defer stall.Watch(ctx, pgprogress.Probe(m.n.Config.Postgres.DataDir))()
	if _, err := c.Exec(ctx, "CHECKPOINT"); err != nil {
		return fmt.Errorf("write a checkpoint: %w", err)
	}
	return nil
}
