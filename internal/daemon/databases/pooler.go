package databases

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/internal/base/schedule"
	"pgha/internal/pg/pgbouncer"
)

// poolerAuthJob runs every second, because pooled clients cannot log in to a new database until it has.
func (m *Manager) poolerAuthJob() schedule.Job {
	done := map[uint32]bool{}
	applies := func() bool { return m.n.World().Settings.Pooler != "" && m.isPrimary() }
	run := func(ctx context.Context) error {
		m.reportAsPrimary(ctx, api.CodePoolerRole, m.ensurePoolerAuth(ctx, done))
		return nil
	}
	stop := func() {
		clear(done)
		m.clearUnless(applies(), api.CodePoolerRole)
	}
	return schedule.Job{Name: "let the pooler into databases", While: applies, Every: time.Second, Run: run, Stop: stop}
}

// poolerAccessSQL lists the databases, and whether the role $1 may connect: its privilege may have been revoked.
const poolerAccessSQL = `SELECT d.oid, datname, coalesce(pg_catalog.has_database_privilege(r.oid, d.oid, 'CONNECT'), false)
	FROM pg_catalog.pg_database d LEFT JOIN pg_catalog.pg_roles r ON rolname = $1
	WHERE ` + pgsession.Connectable + ` ORDER BY datname <> 'postgres'`

// ensurePoolerAuth creates, on the primary, PgBouncer's auth user and its lookup function in each database. done holds the OIDs
// of the databases that have the function.
func (m *Manager) ensurePoolerAuth(ctx context.Context, done map[uint32]bool) error {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	if len(done) == 0 {
		err := pgsession.InDatabase(ctx, m.connect, "postgres", func(c *pgx.Conn) error { return execAll(ctx, c, pgbouncer.RoleSQL()) })
		if err != nil {
			return fmt.Errorf("make the role %s: %w", pgbouncer.AuthUser, withRoleRemedy(err))
		}
	}
	type database struct {
		OID  uint32
		Name string
		Open bool
	}
	var all []database
	err := m.n.ReadLocalPostgres(ctx, func(c *pgx.Conn) (err error) {
		rows, _ := c.Query(ctx, poolerAccessSQL, pgbouncer.AuthUser) // CollectRows returns the error
		all, err = pgx.CollectRows(rows, pgx.RowToStructByPos[database])
		return err
	})
	if err != nil {
		return fmt.Errorf("list databases: %w", withRoleRemedy(err))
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
