package programs

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"pgha/internal/base/run"
	"pgha/internal/base/stall"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgprogress"
)

// stopStallLimit ends the wait for a shutdown that makes no progress. The shutdown itself continues.
const stopStallLimit = time.Minute

// StopPostgres stops a PostgreSQL that a paused or killed Patroni left running.
func (m *Manager) StopPostgres(ctx context.Context) error {
	info, err := patroni.InspectDataDir(m.n.Config.Postgres.DataDir)
	if err != nil || !info.Running {
		return nil // no data directory, or no server running
	}
	m.n.Log.Warn("PostgreSQL still runs after Patroni has stopped; stopping it", "pid", info.PID)
	return m.ShutDownPostgres(ctx)
}

// ShutDownPostgres makes a fast shutdown of the running server. A running Patroni then starts it again.
func (m *Manager) ShutDownPostgres(ctx context.Context) error {
	return stall.Run(ctx, stopStallLimit, func(ctx context.Context) error {
		defer m.watchShutdown(ctx)()
		const year = "31536000" // pg_ctl has no value for an unlimited wait
		return m.runAsPostgres(ctx, filepath.Join(m.n.Config.Postgres.BinDir, "pg_ctl"),
			"stop", "-D", m.n.Config.Postgres.DataDir, "-m", "fast", "-t", year, "-s")
	})
}

// watchShutdown reports the progress of PostgreSQL to ctx. It also works after the daemon's jobs have ended.
func (m *Manager) watchShutdown(ctx context.Context) (stop func()) {
	return stall.Watch(ctx, pgprogress.Probe(m.n.Config.Postgres.DataDir))
}

// runAsPostgres runs a program as PostgreSQL's operating system user.
func (m *Manager) runAsPostgres(ctx context.Context, path string, args ...string) error {
	cmd := m.DatabaseCommand(ctx, path, args...)
	if _, err := run.Capture(cmd); err != nil {
		return fmt.Errorf("run %s: %w", filepath.Base(path), err)
	}
	return nil
}

// ReloadPostgres makes a running PostgreSQL reload its configuration and certificates.
func (m *Manager) ReloadPostgres(ctx context.Context) error {
	info, err := patroni.InspectDataDir(m.n.Config.Postgres.DataDir)
	if err != nil || !info.Running {
		return nil // it reads the files when it starts
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	c, err := m.n.ConnectLocalPostgres(ctx)
	if err != nil {
		return fmt.Errorf("connect to PostgreSQL: %w", err)
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	if _, err := c.Exec(ctx, "SELECT pg_reload_conf()"); err != nil {
		return fmt.Errorf("reload PostgreSQL: %w", err)
	}
	return nil
}
