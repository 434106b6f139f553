package databases

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/internal/pg/pgbouncer"
)

// ensurePoolerAuth creates, on the primary, PgBouncer's auth user and its lookup function in each database. done holds the OIDs
// of the databases that have the function.
func (m *Manager) ensurePoolerAuth(ctx context.Context, done map[uint32]bool) error {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	c, err := m.n.ConnectLocalPostgres(ctx)
	if err != nil {
		return withRoleRemedy(err)
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	if len(done) == 0 {
		if err := execAll(ctx, c, pgbouncer.RoleSQL()); err != nil {
			return fmt.Errorf("make the role %s: %w", pgbouncer.AuthUser, withRoleRemedy(err))
		}
	}
	// The role's CONNECT privilege may have been revoked since.
	rows, err := c.Query(ctx, `SELECT d.oid, datname, coalesce(pg_catalog.has_database_privilege(r.oid, d.oid, 'CONNECT'), false)
		FROM pg_catalog.pg_database d LEFT JOIN pg_catalog.pg_roles r ON rolname = $1
		WHERE `+pgsession.Connectable+` ORDER BY datname <> 'postgres'`, pgbouncer.AuthUser)
	if err != nil {
		return fmt.Errorf("list databases: %w", err)
	}
	type database struct {
		OID  uint32
		Name string
		Open bool
	}
	all, err := pgx.CollectRows(rows, pgx.RowToStructByPos[database])
	if err != nil {
		return fmt.Errorf("list databases: %w", err)
	}
	var errs []error
	for _, db := range all {
		if _, broken := m.brokenLookups.LoadAndDelete(db.Name); done[db.OID] && db.Open && !broken {
			continue
		}
		err := pgsession.InDatabase(ctx, m.connect, db.Name, func(c *pgx.Conn) error { return execAll(ctx, c, pgbouncer.FunctionSQL()) })
		if err != nil {
			delete(done, db.OID) // once done is empty, the role is recreated
			errs = append(errs, fmt.Errorf("let PgBouncer into the database %s: %w", db.Name, err))
			continue
		}
		done[db.OID] = true
	}
	return errors.Join(errs...)
}
