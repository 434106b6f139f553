package programs

import (
	"context"
	"time"

	"pgha/internal/node"
	"pgha/supervisor"
)

const roleDefaultsInterval = 2 * time.Second

// FollowRoleDefaults replaces the pooler's connections after ALTER ROLE or ALTER DATABASE has changed a default, until ctx is done.
// PostgreSQL applies defaults at the login, so new clients of a busy pool would otherwise get the old ones for up to an hour.
func (m *Manager) FollowRoleDefaults(ctx context.Context) error {
	applied := ""
	for node.WaitTick(ctx, roleDefaultsInterval) {
		p := m.pooler.process.Load()
		if p == nil || p.Status().State != supervisor.Running {
			continue
		}
		// After a failure the next pass tries again. The health checks of both programs report the cause.
		current, err := m.readRoleDefaults(ctx)
		if err == nil && applied != "" && current != applied {
			err = m.reconnectPooler(ctx)
		}
		if err == nil {
			applied = current
		}
	}
	return nil
}

// readRoleDefaults returns a checksum of the defaults of all roles and databases. A replica has them shortly after the primary.
func (m *Manager) readRoleDefaults(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, poolerProbeTimeout)
	defer cancel()
	conn, err := m.n.ConnectLocalPostgres(ctx)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	var checksum string
	const query = "SELECT coalesce(sum(hashtextextended(s::text, 0)), 0)::text FROM pg_catalog.pg_db_role_setting s"
	err = conn.QueryRow(ctx, query).Scan(&checksum)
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
