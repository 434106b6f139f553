package programs

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/schedule"
)

const roleDefaultsInterval = 2 * time.Second

// RoleDefaultsJob replaces the pooler's connections after ALTER ROLE or ALTER DATABASE has changed a default.
// PostgreSQL applies defaults at the login, so new clients of a busy pool would otherwise get the old ones for up to an hour.
func (m *Manager) RoleDefaultsJob() schedule.Job {
	applied := ""
	run := func(ctx context.Context) error {
		current, err := m.readRoleDefaults(ctx)
		if err == nil && applied != "" && current != applied {
			err = m.reconnectPooler(ctx)
		}
		if err == nil {
			applied = current
		}
		return err
	}
	hasPooler := func() bool { return m.pooler.process.Load() != nil }
	return schedule.Job{Name: "give pooled clients new defaults", NoBackoff: true, While: hasPooler, Every: roleDefaultsInterval, Run: run}
}

// readRoleDefaults returns a checksum of the defaults of all roles and databases. A replica has them shortly after the primary.
func (m *Manager) readRoleDefaults(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, poolerProbeTimeout)
	defer cancel()
	var checksum string
	const query = "SELECT coalesce(sum(hashtextextended(s::text, 0)), 0)::text FROM pg_catalog.pg_db_role_setting s"
	err := m.n.ReadLocalPostgres(ctx, func(conn *pgx.Conn) error { return conn.QueryRow(ctx, query).Scan(&checksum) })
	return checksum, err
}

func (m *Manager) reconnectPooler(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, poolerProbeTimeout)
	defer cancel()
	if err := m.PoolerConsole().Reconnect(ctx); err != nil {
		return err
	}
	m.n.Log.Info("the pooler reconnects, because the defaults of a role or database have changed")
	return nil
}
