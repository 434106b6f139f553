package clustertest

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/testbed"
)

// ExecAsApp runs a statement in a new session of the application's user, through port 5432 of host. It does not retry.
func (c *Cluster) ExecAsApp(t *testing.T, host, database, sql string) {
	t.Helper()
	ctx := Within(t, Timeout)
	roots, err := c.CA(host)
	Must(t, err)
	config, err := testbed.AppConfig(c.Lab, roots, c.Addr(host), 5432)
	Must(t, err)
	config.Database = database
	config.ConnectTimeout = Timeout
	conn, err := pgx.ConnectConfig(ctx, config)
	Must(t, err)
	defer func() { _ = conn.Close(ctx) }()
	Must(t, conn.PgConn().Exec(ctx, sql).Close())
}

// Dump returns the output of pg_dump --create on a data node.
func (c *Cluster) Dump(t *testing.T, host, database string) string {
	t.Helper()
	out, err := c.Host(host).Run(Within(t, Timeout), "pg_dump", "-h", "/run/pgha/postgres", "-p", "5442", "-U", "postgres", "-C", database)
	Must(t, err)
	return out
}
