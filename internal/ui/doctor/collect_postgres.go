package doctor

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// readPostgres queries PostgreSQL through its Unix socket, like the daemon.
func readPostgres(ctx context.Context, s *localNode) (applyFunc, error) {
	c, err := pgx.ParseConfig("")
	if err != nil {
		return nil, fmt.Errorf("prepare connection: %w", err)
	}
	c.Host, c.Port = s.paths.PostgresSocket(), s.cfg.Ports.Postgres
	c.User, c.Password, c.Database = patroni.Superuser, "", "postgres"
	c.TLSConfig, c.Fallbacks = nil, nil
	c.RuntimeParams = map[string]string{"application_name": "pgha doctor", "statement_timeout": "3000"}
	conn, err := pgsession.Connect(ctx, "PostgreSQL", pgsession.Apply(c))
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	var p Postgres
	for _, q := range []struct {
		subject string
		query   func(context.Context, *pgx.Conn, *Postgres) error
	}{
		{"its connections", queryConnections}, {"its oldest transactions", queryTransactions}, {"the age of its databases", queryXIDAge},
		{"its replication slots", querySlots}, {"its replicas", queryStandbys}, {"its archiver", queryArchiver},
		{"pg_hba.conf", queryHBA}, {"its roles", queryRoles}, {"its lock waits", queryBlocker},
	} {
		if err := q.query(ctx, conn, &p); err != nil {
			return nil, fmt.Errorf("query %s: %w", q.subject, err)
		}
	}
	return func(f *Facts) { f.Postgres = p }, nil
}

func queryConnections(ctx context.Context, c *pgx.Conn, p *Postgres) error {
	return c.QueryRow(ctx, `SELECT pg_is_in_recovery(),
		(SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'),
		`+postgres.ClientSlotsSQL+`,
		(SELECT coalesce(sum(checksum_failures), 0)::int8 FROM pg_stat_database)`).Scan(&p.Recovery, &p.Connections, &p.MaxConnections, &p.Checksums)
}

func queryTransactions(ctx context.Context, c *pgx.Conn, p *Postgres) error {
	var age float64
	err := c.QueryRow(ctx, `SELECT coalesce(max(extract(epoch FROM now() - xact_start)), 0)::float8,
			coalesce((array_agg(format('%s in %s, %s', usename, datname, state) ORDER BY xact_start))[1], ''), coalesce((array_agg(pid ORDER BY xact_start))[1], 0)
		FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid() AND xact_start IS NOT NULL`).Scan(&age, &p.Oldest.Who, &p.Oldest.PID)
	if err != nil {
		return err
	}
	p.Oldest.Age = time.Duration(age * float64(time.Second))
	err = c.QueryRow(ctx, `SELECT coalesce(max(extract(epoch FROM now() - prepared)), 0)::float8,
			coalesce((array_agg(format('%s of %s in %s', quote_literal(gid), owner, database) ORDER BY prepared))[1], '')
		FROM pg_prepared_xacts`).Scan(&age, &p.Prepared.Who)
	p.Prepared.Age = time.Duration(age * float64(time.Second))
	return err
}

func queryXIDAge(ctx context.Context, c *pgx.Conn, p *Postgres) error {
	return c.QueryRow(ctx, `SELECT datname, greatest(age(datfrozenxid), mxid_age(datminmxid))::int8 FROM pg_database ORDER BY 2 DESC LIMIT 1`).Scan(&p.XIDDatabase, &p.XIDAge)
}

func querySlots(ctx context.Context, c *pgx.Conn, p *Postgres) (err error) {
	rows, _ := c.Query(ctx, `SELECT slot_name, active, slot_type = 'logical',
			coalesce(pg_wal_lsn_diff(CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END, restart_lsn), 0)::int8,
			coalesce(wal_status = 'lost', false)
		FROM pg_replication_slots WHERE NOT temporary ORDER BY slot_name`)
	p.Slots, err = pgx.CollectRows(rows, pgx.RowToStructByPos[Slot])
	return err
}

func queryStandbys(ctx context.Context, c *pgx.Conn, p *Postgres) (err error) {
	if p.Recovery {
		return nil
	}
	rows, _ := c.Query(ctx, `SELECT application_name, state, coalesce(greatest(pg_wal_lsn_diff(pg_current_wal_lsn(), replay_lsn), 0), 0)::int8
		FROM pg_stat_replication ORDER BY application_name`)
	p.Standbys, err = pgx.CollectRows(rows, pgx.RowToStructByPos[Standby])
	return err
}

func queryArchiver(ctx context.Context, c *pgx.Conn, p *Postgres) error {
	var sinceSuccess float64
	// Without a success the time counts from the start of the statistics.
	err := c.QueryRow(ctx, `SELECT current_setting('archive_mode') <> 'off',
			coalesce(nullif(current_setting('archive_library', true), ''), nullif(current_setting('archive_command'), '(disabled)'), ''),
			coalesce(last_failed_time > coalesce(last_archived_time, '-infinity'), false),
			extract(epoch FROM now() - coalesce(last_archived_time, stats_reset, pg_postmaster_start_time()))::float8
		FROM pg_stat_archiver`).Scan(&p.ArchiveOn, &p.Archive, &p.ArchiveFailing, &sinceSuccess)
	p.ArchiveSilent = time.Duration(sinceSuccess * float64(time.Second))
	return err
}

func queryHBA(ctx context.Context, c *pgx.Conn, p *Postgres) (err error) {
	rows, _ := c.Query(ctx, `SELECT line_number, type, database, user_name, coalesce(address, ''), coalesce(netmask, ''), auth_method
		FROM pg_hba_file_rules WHERE error IS NULL ORDER BY line_number`)
	p.HBA, err = pgx.CollectRows(rows, pgx.RowToStructByPos[HBALine])
	return err
}

func queryRoles(ctx context.Context, c *pgx.Conn, p *Postgres) (err error) {
	rows, _ := c.Query(ctx, `SELECT rolname || CASE WHEN rolvaliduntil < now() THEN ' (expired)' ELSE ' (md5)' END
		FROM pg_authid WHERE rolcanlogin AND (rolvaliduntil < now() AND rolpassword IS NOT NULL OR rolpassword LIKE 'md5%') ORDER BY 1`)
	p.OldPasswords, err = pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil || p.Recovery {
		return err
	}
	rows, _ = c.Query(ctx, patroni.RoleDriftSQL())
	p.RoleDrift, err = pgx.CollectRows(rows, pgx.RowTo[string])
	return err
}
