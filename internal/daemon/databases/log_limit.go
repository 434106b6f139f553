package databases

import (
	"context"
	"fmt"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/host/logs"
	"pgha/internal/model/config"
)

// limitLog keeps PostgreSQL's log files within postgres.log_size. PostgreSQL has no such limit of its own.
func (m *Manager) limitLog(ctx context.Context) error {
	files := m.n.Paths.LogFiles()
	limit, err := m.logLimit(files.Postgres)
	var deleted []string
	if err == nil {
		deleted, err = files.LimitPostgres(limit, time.Now(), func() error { return m.reopenLog(ctx) })
	}
	if len(deleted) > 0 {
		m.n.Log.Warn("deleted PostgreSQL's oldest log files to stay within postgres.log_size", "files", deleted, "limit_bytes", limit)
	}
	if err != nil {
		err = fmt.Errorf("%s can fill its disk (%w): see pgha help full-disk", files.Postgres, err)
	}
	m.n.ProblemContext(ctx, api.CodePostgresLog, err)
	return nil
}

func (m *Manager) logLimit(dir string) (uint64, error) {
	if size := m.n.Config.Postgres.LogSize; size != "" {
		return config.ParseBytes(size)
	}
	_, disk, err := host.DiskFree(dir)
	return logs.DefaultPostgresLimit(disk), err
}

func (m *Manager) reopenLog(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	conn, err := m.n.ConnectLocalPostgres(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	_, err = conn.Exec(ctx, "SELECT pg_rotate_logfile()")
	return err
}
