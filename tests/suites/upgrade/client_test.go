//go:build integration || full

package upgrade

import (
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// appConfig returns the application's connection settings, with verified TLS.
func (u *upgradeSuite) appConfig(t *testing.T, addr string, port uint16) *pgx.ConnConfig {
	t.Helper()
	pool, err := u.CA("n1")
	clustertest.Must(t, err)
	cfg, err := testbed.AppConfig(u.Lab, pool, addr, port)
	clustertest.Must(t, err)
	return cfg
}

// awaitTrue repeats a query in new sessions of the application until it returns true.
func (u *upgradeSuite) awaitTrue(t *testing.T, addr string, port uint16, sql string) {
	t.Helper()
	cfg := u.appConfig(t, addr, port)
	ctx := timeoutContext(t, waitTimeout)
	clustertest.Must(t, testbed.Until(ctx, fmt.Sprintf("%s on %s:%d", sql, addr, port), func() error {
		conn, err := pgx.ConnectConfig(ctx, cfg)
		if err != nil {
			return err
		}
		defer conn.Close(ctx)
		var ok bool
		if err := conn.QueryRow(ctx, sql).Scan(&ok); err != nil {
			return err
		}
		if !ok {
			return errors.New("the result is false")
		}
		return nil
	}))
}

// writeRow commits a new row through an address, and returns the row's ID.
func (u *upgradeSuite) writeRow(t *testing.T, addr string) int64 {
	t.Helper()
	id := u.NextID()
	u.awaitTrue(t, addr, 5432, fmt.Sprintf("WITH i AS (INSERT INTO t (id) VALUES (%d) ON CONFLICT DO NOTHING) SELECT true", id))
	u.Writes = append(u.Writes, testbed.Write{ID: id, Via: addr})
	return id
}
