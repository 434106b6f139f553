package programs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/pgsession"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/internal/pg/haproxy"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbouncer"
	"pgha/supervisor"
)

// The pooler is optional. On each data node it sits between HAProxy's client frontend and the route to the primary. See
// docs/design/architecture.md.

const (
	poolerName = "pgbouncer"
	poolerBin  = "/usr/sbin/pgbouncer"
	// poolerPort is used by PgBouncer on 127.0.0.2 and by its upstream HAProxy listener on 127.0.0.1.
	poolerPort = 5443
	// poolerFileLimit suffices for maxPoolerClients and their server connections. PgBouncer does not raise its own limit, and a
	// process with a different limit is replaced.
	poolerFileLimit  = 16384
	maxPoolerClients = 8000

	// poolerReadyTimeout is how long clients may bypass an enabled pooler before that is reported.
	poolerReadyTimeout = 30 * time.Second
	// poolerQueueWarnDelay is how long clients may wait for a connection before that is reported.
	poolerQueueWarnDelay = 15 * time.Second
	poolerProbeTimeout   = 2 * time.Second
	// loginRoundTrips covers TCP, TLS, authentication and one query.
	loginRoundTrips = 8
)

type poolerState struct {
	process atomic.Pointer[supervisor.Process] // nil while there is none
	console pgbouncer.IdleSession

	// Used only by the reconciler.
	cleanedUp bool // the pooler is off and its leftovers are removed
	stale     bool // needs a reload
	ready     bool // clients are routed through the pooler
	enabledAt time.Time
	version   string
	lookup    pgbouncer.Lookup
	relay     net.Listener // for cancel requests
	// lacksTracking is as in pgbouncer.Config.StartedWithoutTracking.
	lacksTracking bool
	askedPID      int // the process that lacksTracking describes

	peerID     atomic.Uint32 // 0 without peering
	installing atomic.Bool
	drainCount atomic.Int64
}

func (m *Manager) poolerINI() string { return filepath.Join(m.n.Paths.PoolerDir(), "pgbouncer.ini") }

// poolerReadyMarker returns the file that records a successful pooler login.
func (m *Manager) poolerReadyMarker() string { return filepath.Join(m.n.Paths.PoolerDir(), "proven") }

// PoolerConsole returns a client for PgBouncer's admin console.
func (m *Manager) PoolerConsole() pgbouncer.Console {
	return pgbouncer.Console{SocketDir: m.n.Paths.PoolerRun(), Port: poolerPort, Idle: &m.pooler.console}
}

func (m *Manager) poolerSpec(user *supervisor.User) supervisor.Spec {
	return supervisor.Spec{
		Name: poolerName, Path: poolerBin, Args: []string{m.poolerINI()},
		Env: supervisor.PlainEnv, Dir: "/", OOMScoreAdj: oomScore(haproxyOOM), Confine: m.poolerPolicy(),
		User: user, Marker: m.n.State.ClusterID + "/" + poolerName,
		RunDir: m.n.Paths.Run, LogFile: m.n.Paths.LogFiles().Pooler, LogMax: logMax, LogKeep: logKeep,
		ParseLine:  pgbouncer.ParseLogLine,
		StopSignal: pgbouncer.StopSignal, Grace: 5 * time.Second,
		Limits: supervisor.Limits{NoFile: fileLimit(poolerFileLimit)},
		Restart: supervisor.RestartPolicy{MinBackoff: 100 * time.Millisecond, MaxBackoff: 5 * time.Second,
			Budget: supervisor.Budget{Failures: 10, HalfLife: 30 * time.Second}},
		Health: func(ctx context.Context) error {
			_, err := m.PoolerConsole().Pools(ctx)
			return err
		},
		HealthEvery: 2 * time.Second, HealthTimeout: 2 * time.Second, HealthFailures: 3,
	}
}

// ReconcilePooler configures and starts PgBouncer according to the settings. Clients are routed through it once a login with its
// credentials has succeeded.
func (m *Manager) ReconcilePooler(ctx context.Context, w node.World) error {
	if w.Settings.Pooler == "" {
		m.pooler.ready, m.pooler.enabledAt = false, time.Time{}
		m.n.ProblemContext(ctx, api.CodePoolerInstall, nil)
		return nil // RemoveDisabledPooler runs after HAProxy is updated
	}
	if m.pooler.enabledAt.IsZero() {
		// Resume routing through the pooler immediately: direct clients could overload PostgreSQL so that the login probe never succeeds.
		_, err := os.Stat(m.poolerReadyMarker())
		m.pooler.enabledAt, m.pooler.ready = time.Now(), err == nil
	}
	user, err := lookupPoolerUser()
	if err != nil {
		m.installPoolerAsync(ctx)
		return err
	}
	m.n.ProblemContext(ctx, api.CodePoolerInstall, nil) // it may have been installed manually
	m.detectPoolerFeatures(ctx)
	m.pooler.lookup = m.choosePoolerLookup(ctx, w)
	changed, err := m.writePoolerFiles(ctx, w, user)
	if err != nil {
		return err
	}
	m.n.ProblemContext(ctx, api.CodePoolerCancel, m.startCancelRelay(ctx, user))
	p := m.pooler.process.Load()
	if p == nil {
		if p, err = supervisor.New(m.poolerSpec(user), m.deps.Log); err != nil {
			return fmt.Errorf("prepare PgBouncer: %w", err)
		}
		m.pooler.process.Store(p)
		// A PgBouncer left by the previous daemon may still be draining.
		changed = true
	}
	m.pooler.stale = m.pooler.stale || changed
	switch p.Status().State {
	case supervisor.Stopped:
		if err := m.deps.Holds.start(ctx, p); err != nil {
			return err
		}
	case supervisor.Running:
		if m.pooler.stale {
			if err := m.PoolerConsole().Reload(ctx); err != nil {
				return err
			}
			m.pooler.stale = false
		}
	}
	if m.pooler.ready {
		return nil
	}
	err = m.probePoolerLogin(ctx, m.pooler.lookup)
	m.pooler.ready = err == nil
	if m.pooler.ready {
		return fsx.WriteFile(m.poolerReadyMarker(), nil, 0o600, fsx.KeepOwner, fsx.KeepOwner)
	}
	if time.Since(m.pooler.enabledAt) > poolerReadyTimeout {
		return fmt.Errorf("clients bypass the pooler: %w", err)
	}
	return nil
}

// writePoolerFiles writes PgBouncer's files and reports whether any changed.
func (m *Manager) writePoolerFiles(ctx context.Context, w node.World, user *supervisor.User) (bool, error) {
	dir := m.n.Paths.PoolerDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	uid, gid := int(user.UID), int(user.GID)
	if err := errors.Join(fsx.MakeDir(dir, 0o750, 0, gid), fsx.MakeDir(m.n.Paths.PoolerRun(), 0o700, uid, gid)); err != nil {
		return false, err
	}
	// Copy the certificates, because only root can read the key directory.
	bundle, err := os.ReadFile(m.n.PKI.BundlePath(pki.RolePooler))
	if err != nil {
		return false, fmt.Errorf("read the pooler's certificate: %w", err)
	}
	mode, caFile := m.n.PKI.PostgresVerification()
	trust, err := os.ReadFile(caFile)
	if err != nil {
		return false, err
	}
	c := pgbouncer.Config{
		Self: m.n.Config.Name, Mode: pgbouncer.Mode(w.Settings.Pooler), Port: poolerPort, Version: m.pooler.version,
		PoolSize: poolSize(w.Settings), Clients: min(maxPoolerClients, m.clientLimit(w)),
		Bundle: file("pooler.pem"), CAFile: file("ca.pem"), SocketDir: m.n.Paths.PoolerRun(),
		HBAFile: file("hba.conf"), UsersFile: file("users.txt"),
		Audit: w.Settings.Audit, NoReset: w.Settings.NoPoolReset, Lookup: m.pooler.lookup,
		Peers: m.poolerPeers(w), RelayDir: m.cancelDir(), ServerSSLMode: mode, StartedWithoutTracking: m.pooler.lacksTracking,
	}
	c.KeepIdleSeconds = int(haproxy.KeepIdle(w.Settings.Profile).Seconds())
	server, err := os.ReadFile(m.n.PKI.BundlePath(pki.RoleServer))
	if err == nil { // otherwise the copy is emptied
		c.ClientBundle = file("server.pem")
	}
	text, err := pgbouncer.Render(c)
	if err != nil {
		return false, err
	}
	changed := false
	for _, f := range []struct {
		path string
		text []byte
	}{
		{c.Bundle, bundle}, {file("server.pem"), server}, {c.CAFile, trust}, {c.UsersFile, pgbouncer.Users()},
		{c.HBAFile, pgbouncer.HBA(w.Settings.MD5, patroni.Superuser, patroni.ReplicationUser, patroni.RewindUser, patroni.MonitorUser)},
		{m.poolerINI(), text},
	} {
		c, err := m.replaceFile(ctx, f.path, f.text, user, func(context.Context, string) error { return nil })
		if err != nil {
			return changed, err
		}
		changed = changed || c
	}
	return changed, nil
}

// probePoolerLogin logs in to the primary as PgBouncer does and runs its user lookup.
func (m *Manager) probePoolerLogin(ctx context.Context, lookup pgbouncer.Lookup) error {
	p := m.pooler.process.Load()
	if p == nil || p.Status().State != supervisor.Running {
		return errors.New("PgBouncer does not run yet")
	}
	b, err := m.n.PKI.Bundle(pki.RolePooler)
	if err != nil {
		return err
	}
	pair, err := tls.X509KeyPair(b.CertPEM, b.KeyPEM)
	if err != nil {
		return fmt.Errorf("read the pooler's certificate: %w", err)
	}
	trust, err := m.n.PKI.TrustPEM()
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(trust)
	c, err := pgx.ParseConfig("")
	if err != nil {
		return fmt.Errorf("prepare connection: %w", err)
	}
	c.Host, c.Port = "127.0.0.1", poolerPort
	c.User, c.Database = pgbouncer.AuthUser, pgbouncer.AuthDatabase
	c.Fallbacks = nil
	c.TLSConfig = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, ServerName: c.Host, MinVersion: tls.VersionTLS12}
	m.n.PKI.AcceptServerCert(c.TLSConfig)
	timeout := poolerProbeTimeout
	if w := m.n.World(); m.n.InOtherSite(w.View.Leader) && w.ViewFresh { // a cut link must not hold up the reconciler
		timeout += loginRoundTrips * cluster.MaxSiteRoundTrip
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := pgx.ConnectConfig(ctx, pgsession.Apply(c))
	if err != nil {
		return fmt.Errorf("log in as the pooler: %w", err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	if _, err := conn.Exec(ctx, lookup.ReadySQL()); err != nil {
		return fmt.Errorf("look up a user as the pooler: %w", err)
	}
	return nil
}

// RemoveDisabledPooler stops PgBouncer and deletes its key and files if the pooler is off. New connections already bypass it.
func (m *Manager) RemoveDisabledPooler(ctx context.Context, w node.World) error {
	if w.Settings.Pooler != "" {
		m.pooler.cleanedUp = false
		return nil
	}
	p := m.pooler.process.Load()
	if p == nil && m.pooler.cleanedUp {
		return nil
	}
	m.stopCancelRelay(ctx)
	if p != nil {
		if err := p.Stop(ctx); err != nil {
			return err
		}
		m.pooler.process.Store(nil)
	} else if err := install.StopLeftover(ctx, m.n.Paths, poolerName); err != nil {
		return fmt.Errorf("stop PgBouncer: %w", err)
	}
	for _, path := range []string{m.n.PKI.BundlePath(pki.RolePooler), m.n.Paths.PoolerDir(), m.n.Paths.PoolerRun(), m.cancelDir()} {
		if err := os.RemoveAll(path); err != nil {
			return fmt.Errorf("remove the pooler's files: %w", err)
		}
	}
	m.pooler.cleanedUp = true
	return fsx.SyncDir(m.n.Paths.PKI())
}

func (m *Manager) stopPooler(ctx context.Context) error {
	if p := m.pooler.process.Load(); p != nil {
		return p.Stop(ctx)
	}
	return nil
}

func isTransactionPooling(s cluster.Settings) bool { return s.Pooler == string(pgbouncer.Transaction) }
