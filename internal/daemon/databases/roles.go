package databases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/internal/base/schedule"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbouncer"
	"pgha/internal/pg/postgres"
)

const (
	roleCheckInterval = 30 * time.Second
	// rolesRecheckInterval applies while nothing changes.
	rolesRecheckInterval = 10 * time.Minute
	rolesTimeout         = 10 * time.Second
)

// rolesJob repairs pgha's own database roles on the primary, in case a user set a password or revoked a privilege. A new
// primary is checked at once, because the roles may not exist yet.
func (m *Manager) rolesJob() schedule.Job {
	var checked rolesInput
	var checkedAt time.Time // zero unless the last check succeeded
	run := func(ctx context.Context) error {
		current, err := m.readRolesInput(ctx)
		if err == nil && current == checked && time.Since(checkedAt) < rolesRecheckInterval {
			return nil
		}
		checkedAt = time.Time{}
		err = m.maintainRoles(ctx)
		if err == nil {
			checked, checkedAt = current, time.Now()
		}
		if err != nil && m.findLockout(ctx) != nil {
			err = nil // lockoutJob reports it
		}
		m.reportAsPrimary(ctx, api.CodeDatabaseRoles, err)
		return nil
	}
	stop := func() { m.clearUnless(m.holdsLeaseAsPrimary(), api.CodeDatabaseRoles) }
	return schedule.Job{
		Name: "check roles", While: m.holdsLeaseAsPrimary, On: func() any { return m.isLockedOut.Load() },
		Every: roleCheckInterval, Run: run, Stop: stop,
	}
}

// reportAsPrimary records the result of a primary's job, unless it failed because the server was stopping, as in a switchover.
func (m *Manager) reportAsPrimary(ctx context.Context, code api.Code, err error) {
	if err == nil || m.deps.Watcher.ProbeNow(ctx).Kind == postgres.Primary {
		m.n.ProblemContext(ctx, code, err)
	}
}

// rolesInput is what the outcome of maintainRoles depends on.
type rolesInput struct {
	revision      postgres.Revision
	probePassword string
}

func (m *Manager) readRolesInput(ctx context.Context) (in rolesInput, err error) {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	in.probePassword, err = m.n.EncryptionKey.ProbePassword()
	if err != nil {
		return in, err
	}
	err = m.n.ReadLocalPostgres(ctx, func(c *pgx.Conn) (err error) {
		in.revision, err = postgres.ReadRevision(ctx, c)
		return err
	})
	return in, err
}

// maintainRoles opens a new session, which also shows whether the superuser can still log in.
func (m *Manager) maintainRoles(ctx context.Context) error {
	connectCtx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	c, err := m.n.ConnectLocalPostgres(connectCtx)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	if err := m.repairRoles(ctx, c); err != nil {
		return err
	}
	// admitProbe comes last, because it tolerates a failure that can end the session.
	return errors.Join(m.repairPoolerRole(ctx, c), m.revokeExcessGrants(ctx, c), m.admitProbe(ctx, c))
}

// repairRoles reverts changes to the roles and records each as an event.
func (m *Manager) repairRoles(ctx context.Context, c *pgx.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	if err := extendWALSenderTimeout(ctx, c); err != nil {
		return err
	}
	// The probe's role is not exempt, because it tests what clients see.
	if err := pgsession.ExemptFromLoginTriggers(ctx, c, patroni.RewindUser, patroni.MonitorUser, pgbouncer.AuthUser); err != nil {
		return err
	}
	found, err := roleDrift(ctx, c)
	if err != nil || len(found) == 0 {
		return err
	}
	// Do not wait for an unreachable standby.
	sql := append([]string{"SET synchronous_commit = local"}, patroni.RoleSQL()...)
	for _, s := range sql {
		if _, err := c.Exec(ctx, s); err != nil {
			return fmt.Errorf("repair the database roles (%s): %w", strings.Join(found, "; "), err)
		}
	}
	for _, f := range found {
		if f == patroni.DriftMonitorUserMissing {
			m.n.Log.Info("created a database role", "role", patroni.MonitorUser)
			continue
		}
		if f == patroni.DriftRewindUserNoReplication {
			continue
		}
		m.n.Event(api.EventSecrets, m.n.Config.Name, api.ActorPgha, "one of pgha's database roles was changed by hand: %s; reverted", f)
	}
	return nil
}

// repairPoolerRole reverts changes to the pooler's role. poolerAuthJob creates it.
func (m *Manager) repairPoolerRole(ctx context.Context, c *pgx.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	const changedSQL = `SELECT EXISTS (SELECT FROM pg_authid WHERE rolname = $1 AND (NOT rolcanlogin OR rolconnlimit <> -1
		OR rolpassword IS NOT NULL OR rolsuper OR rolcreatedb OR rolcreaterole OR rolreplication OR rolbypassrls))`
	var isChanged bool
	err := c.QueryRow(ctx, changedSQL, pgbouncer.AuthUser).Scan(&isChanged)
	if err != nil || !isChanged || m.n.World().Settings.Pooler == "" {
		return err
	}
	if err := execAll(ctx, c, pgbouncer.RoleSQL()); err != nil {
		return fmt.Errorf("repair the role %s: %w", pgbouncer.AuthUser, err)
	}
	m.n.Event(api.EventSecrets, m.n.Config.Name, api.ActorPgha,
		"one of pgha's database roles was changed by hand: %s; reverted", pgbouncer.AuthUser)
	return nil
}

// roleDrift lists the differences from [patroni.RoleSQL].
func roleDrift(ctx context.Context, c *pgx.Conn) ([]string, error) {
	rows, err := c.Query(ctx, patroni.RoleDriftSQL())
	if err != nil {
		return nil, fmt.Errorf("check the database roles: %w", err)
	}
	found, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return nil, fmt.Errorf("check the database roles: %w", err)
	}
	return found, nil
}

// extendWALSenderTimeout sets wal_sender_timeout to a minute for client roles that can replicate, unless they have their own
// value. A member that is silent for seconds is down, but a subscriber may just be waiting for a lock, and would be sent the same
// transaction over and over.
func extendWALSenderTimeout(ctx context.Context, c *pgx.Conn) error {
	rows, err := c.Query(ctx, `SELECT format('ALTER ROLE %I SET wal_sender_timeout = ''1min''', rolname) FROM pg_catalog.pg_roles r
WHERE rolcanlogin AND (rolreplication OR rolsuper) AND NOT rolname = ANY($1)
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_db_role_setting s, unnest(setconfig) c WHERE setrole = r.oid AND c LIKE 'wal\_sender\_timeout=%')`,
		[]string{patroni.Superuser, patroni.ReplicationUser, patroni.RewindUser, patroni.MonitorUser})
	var statements []string
	if err == nil {
		statements, err = pgx.CollectRows(rows, pgx.RowTo[string])
	}
	if len(statements) > 0 { // do not wait for an unreachable standby
		statements = append([]string{"SET synchronous_commit = local"}, statements...)
	}
	for _, s := range statements {
		if err == nil {
			_, err = c.Exec(ctx, s)
		}
	}
	if err != nil {
		return fmt.Errorf("set wal_sender_timeout for replication roles: %w", err)
	}
	return nil
}
