package databases

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbouncer"
	"pgha/internal/pg/postgres"
)

const (
	probeInterval = 10 * time.Second
	// pooledProbeInterval is longer, because a pooled probe costs three logins.
	pooledProbeInterval = 15 * time.Second
	probeTimeout        = 9 * time.Second
)

// loginProbeJob does what a client does, through this node's read-write port, and reports a lasting failure. Nothing else acts on
// the result: another primary would serve the same databases.
func (m *Manager) loginProbeJob() schedule.Job {
	var plan probePlan
	run := func(ctx context.Context) error {
		w := m.n.World()
		if w.View.Leader != plan.primary {
			plan.restart(w.View.Leader)
		}
		if !w.ViewFresh || w.View.Leader == "" || w.RestoreUnfinished() { // other conditions explain why clients wait
			plan.restart("")
		} else if names := m.probedDatabases.Load(); names != nil {
			plan.setDatabases(*names, time.Now())
		}
		for _, name := range plan.due(time.Now(), w.Settings.Pooler != "") {
			plan.record(name, m.probeLogin(ctx, name, plan.databases[name].failures > 0), time.Now())
		}
		if ctx.Err() == nil {
			m.n.RecordCondition(api.Condition{Code: api.CodeClientLogin, Remedy: "on the primary: pgha logs postgres"}, plan.failure())
		}
		return nil
	}
	sooner := func() time.Duration { return plan.interval(m.n.World().Settings.Pooler != "") }
	return schedule.Job{Name: "test clients' logins", Every: pooledProbeInterval, Sooner: sooner, WaitFirst: true, Run: run}
}

// listProbedDatabases updates the list for loginProbeJob. It is empty until the primary has created the probe's role.
func (m *Manager) listProbedDatabases(ctx context.Context, c *pgx.Conn) {
	rows, _ := c.Query(ctx, "SELECT datname FROM pg_database d JOIN pg_roles r ON rolname = $1 WHERE "+probedDatabase+
		" AND has_database_privilege(r.oid, d.oid, 'CONNECT')", patroni.ProbeUser) // CollectRows returns the error
	if names, err := pgx.CollectRows(rows, pgx.RowTo[string]); err == nil {
		m.probedDatabases.Store(&names)
	}
}

// probeLogin returns the server's own error if there is one.
func (m *Manager) probeLogin(ctx context.Context, database string, isRetry bool) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if isRetry && database != defaultDatabase {
		if err := m.checkLoginQueue(ctx, database); errors.Is(err, postgres.ErrLoginsBlocked) {
			return fmt.Errorf("%w, which pgha top shows", err)
		}
	}
	config, err := m.probeConfig(database)
	if err != nil {
		return err
	}
	conn, err := pgconn.ConnectConfig(ctx, config)
	if err == nil {
		defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
		// The open transaction makes the pooler close its connection at once, so that the session does not delay DROP DATABASE.
		err = conn.Exec(ctx, "BEGIN; DO 'BEGIN END'").Close()
	}
	pg, fromServer := errors.AsType[*pgconn.PgError](err)
	switch {
	case !fromServer:
		return err
	case conn != nil && (pg.Code == "42501" || pg.Code == "42704"): // the database denies or lacks PL/pgSQL on purpose
		return nil
	case pg.Message == "bouncer config error": // PgBouncer hides the error of its password lookup
		m.brokenLookups.Store(database, true)
		m.brokenLookups.Store(pgbouncer.AuthDatabase, true)
		return fmt.Errorf("%s: the pooler cannot look up passwords, and pgha logs pgbouncer has the server's error", pg.Message)
	}
	return errors.New(pg.Message)
}

// checkLoginQueue runs [postgres.CheckLoginQueue] on the primary.
func (m *Manager) checkLoginQueue(ctx context.Context, database string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout/3)
	defer cancel()
	primary, err := m.n.Member(m.n.World().View.Leader)
	if err != nil {
		return err
	}
	conn, err := m.n.ConnectPostgres(ctx, primary, defaultDatabase)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	return postgres.CheckLoginQueue(ctx, conn, database)
}

func (m *Manager) probeConfig(database string) (*pgconn.Config, error) {
	c, err := pgconn.ParseConfig("")
	if err != nil {
		return nil, fmt.Errorf("prepare connection: %w", err)
	}
	c.Password, err = m.n.EncryptionKey.ProbePassword()
	if err != nil {
		return nil, err
	}
	trust, err := m.n.PKI.TrustPEM()
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(trust)
	c.Host = "127.0.0.1"
	c.Port = m.n.Config.Ports.ReadWrite
	c.User = patroni.ProbeUser
	c.Database = database
	c.Fallbacks = nil
	c.RuntimeParams = map[string]string{"application_name": "pgha probe"}
	c.TLSConfig = &tls.Config{RootCAs: roots, ServerName: c.Host, MinVersion: tls.VersionTLS12}
	m.n.PKI.AcceptServerCert(c.TLSConfig)
	return c, nil
}
