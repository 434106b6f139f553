package databases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

const (
	// rolesEvery is the pause between looks at the database's roles.
	rolesEvery   = 30 * time.Second
	rolesTimeout = 10 * time.Second
)

// KeepRoles looks, on the primary, after the database roles that pgha itself
// uses: somebody may have given them a password, or taken a right from them. A new
// primary is looked at at once: its cluster may have none yet.
func (d *Databases) KeepRoles(ctx context.Context) error {
	var next time.Time
	admitted := map[uint32]bool{}
	for node.WaitTick(ctx, time.Second) {
		if !d.host.Owns() || d.host.Watcher.Latest().Kind != postgres.Primary {
			d.n.ProblemContext(ctx, api.CodeDatabaseRoles, nil) // the primary says it
			d.n.ProblemContext(ctx, api.CodePoolerRole, nil)
			next = time.Time{}
			clear(admitted)
			continue
		}
		if d.n.World().Settings.Pooler != "" {
			d.n.ProblemContext(ctx, api.CodePoolerRole, d.admitPooler(ctx, admitted))
		} else {
			d.n.ProblemContext(ctx, api.CodePoolerRole, nil)
			clear(admitted)
		}
		if time.Now().Before(next) {
			continue
		}
		d.n.ProblemContext(ctx, api.CodeDatabaseRoles, d.checkRoles(ctx))
		next = time.Now().Add(rolesEvery)
	}
	return nil
}

// checkRoles puts right what is wrong with the roles, with an event that names it.
func (d *Databases) checkRoles(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	c, err := d.n.ConnectLocalPostgres(ctx)
	if err != nil {
		return rolesError(err)
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	if err := giveTime(ctx, c); err != nil {
		return rolesError(err)
	}
	found, err := roleDrift(ctx, c)
	if err != nil || len(found) == 0 {
		return rolesError(err)
	}
	// A standby that is away must not hold this up.
	sql := append([]string{"SET synchronous_commit = local"}, patroni.RoleSQL()...)
	for _, s := range sql {
		if _, err := c.Exec(ctx, s); err != nil {
			return fmt.Errorf("put the database roles right (%s): %w", strings.Join(found, "; "), rolesError(err))
		}
	}
	for _, f := range found {
		if f == patroni.MonitorUser+" does not exist" { // in a new cluster, or one of an earlier version
			d.n.Log.Info("made a database role", "role", patroni.MonitorUser)
			continue
		}
		d.n.Event(api.EventSecrets, d.n.Config.Name, api.ActorPgha, "a database role of pgha's own was changed by hand: %s; put right", f)
	}
	return nil
}

// roleDrift names what differs from [patroni.RoleSQL].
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

// rolesError says what to do where pgha cannot: its own superuser was changed.
func rolesError(err error) error {
	var pg *pgconn.PgError
	if err == nil || !errors.As(err, &pg) {
		return err
	}
	const by = "as another superuser, or in single-user mode (man postgres)"
	switch pg.Code {
	case "28000": // invalid_authorization_specification
		return fmt.Errorf("pgha cannot log in as %s (%s): run ALTER ROLE %s LOGIN %s", patroni.Superuser, pg.Message, patroni.Superuser, by)
	case "42501": // insufficient_privilege
		return fmt.Errorf("%s is no superuser any more (%s): run ALTER ROLE %s SUPERUSER %s", patroni.Superuser, pg.Message, patroni.Superuser, by)
	}
	return err
}
