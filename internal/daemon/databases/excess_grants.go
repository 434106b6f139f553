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
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/sqladmin"
)

// revokeExcessGrants runs [sqladmin.RevokeExcessGrants] and [sqladmin.CompleteGrants] in all databases, once: later grants are the
// operator's choice. The mark is in the data, so that the restore of an older backup is corrected too.
func (m *Manager) revokeExcessGrants(ctx context.Context, c *pgx.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	var done bool
	var databases []string
	// Users created with --db have an explicit CONNECT privilege.
	err := c.QueryRow(ctx, `SELECT shobj_description($1::text::regrole, 'pg_authid') IS NOT NULL, ARRAY(
		SELECT datname::text FROM pg_database WHERE `+pgsession.Connectable+` AND EXISTS (SELECT FROM aclexplode(datacl)
			WHERE grantee NOT IN (0, datdba) AND grantee::regrole::text !~ '^(pg_|pgha_|rewinder$)'))`, patroni.MonitorUser).Scan(&done, &databases)
	if err != nil || done {
		return err
	}
	var errs []error
	for _, name := range databases {
		err := pgsession.InDatabase(ctx, m.connect, name, func(c *pgx.Conn) error {
			return errors.Join(m.revokeExcessGrantsIn(ctx, c, name), sqladmin.CompleteGrants(ctx, c))
		})
		if err != nil {
			errs = append(errs, fmt.Errorf("check the users' privileges in database %s: %w", api.Printable(name), err))
		}
	}
	if len(errs) > 0 {
		return errors.Join(errs...)
	}
	return execAll(ctx, c, []string{patroni.MarkGrantsCheckedSQL})
}

func (m *Manager) revokeExcessGrantsIn(ctx context.Context, c *pgx.Conn, database string) error {
	revoked, err := sqladmin.RevokeExcessGrants(ctx, c)
	if len(revoked) == 0 {
		return err
	}
	var examples []string
	for _, g := range revoked {
		m.n.Log.Info("revoked privileges that the database's owner lacks",
			"database", database, "user", g.User, "privileges", g.Privileges, "object", g.Object)
		examples = append(examples, g.User+" on "+g.Object)
	}
	m.n.Event(api.EventSecrets, m.n.Config.Name, api.ActorPgha,
		"database %s: revoked %d grants of pgha user create that exceeded the owner's rights, such as those of %s; pgha logs lists all",
		api.Printable(database), len(revoked), api.Printable(strings.Join(examples[:min(len(examples), 3)], ", ")))
	return nil
}
