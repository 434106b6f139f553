package databases

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/internal/pg/sqladmin"
)

// connect opens a superuser's session in a local database. Its commits do not wait for a standby.
func (m *Manager) connect(ctx context.Context, database string) (*pgx.Conn, error) {
	cfg, err := postgres.SuperuserConfig(m.n.Paths.PostgresSocket(), m.n.Config.Ports.Postgres)
	if err != nil {
		return nil, err
	}
	cfg.Database = database
	cfg.RuntimeParams["synchronous_commit"] = "local"
	return pgsession.Connect(ctx, "PostgreSQL", cfg)
}

// execAll runs statements in one transaction that does not wait for a standby.
func execAll(ctx context.Context, c *pgx.Conn, sql []string) error {
	const begin = "BEGIN; SET LOCAL synchronous_commit = local; " + sqladmin.DefaultSearchPath
	_, err := c.Exec(ctx, begin+strings.Join(sql, "; ")+"; COMMIT")
	return err
}

func (m *Manager) localServer() pgsession.Local {
	return pgsession.Local{SocketDir: m.n.Paths.PostgresSocket(), Port: m.n.Config.Ports.Postgres, User: patroni.Superuser}
}
