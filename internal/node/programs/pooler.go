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
	"strings"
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
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbouncer"
	"pgha/internal/pg/sqladmin"
	"pgha/supervisor"
)

// The pooler is there only where the settings ask for it. It stands between the
// HAProxy that clients reach and the way to the primary, on each data node. See
// docs/design.md.

const (
	poolerName = "pgbouncer"
	poolerBin  = "/usr/sbin/pgbouncer"
	// poolerPort is PgBouncer's on 127.0.0.2, and HAProxy's for it on 127.0.0.1.
	poolerPort = 5443
	// poolSize is how many connections to PostgreSQL a user has in a database, from
	// each node, where clients share them.
	poolSize = 20
	// poolerFiles is enough for mostPooled clients and their connections to PostgreSQL.
	// PgBouncer does not raise its limit by itself, and one with another is replaced.
	poolerFiles = 16384
	mostPooled  = 8000

	// poolerLate is after how long it is told that clients are still not led to it.
	poolerLate = 30 * time.Second
	// poolerQueue is after how long it is told that clients wait for a connection.
	poolerQueue = 15 * time.Second
	// poolerTry bounds an attempt to log in as it does.
	poolerTry = 2 * time.Second
)

// pooler is what a node remembers of its PgBouncer.
type pooler struct {
	process atomic.Pointer[supervisor.Process] // nil while there is none

	// Used by the reconciler alone.
	looked bool         // for one that an earlier daemon has left, with the pooler off
	stale  bool         // it has not read its files
	ready  bool         // clients are led to it
	since  time.Time    // it was asked for
	relay  net.Listener // for cancel requests

	peerID     atomic.Uint32 // 0 without peering
	installing atomic.Bool
	emptied    atomic.Int64 // how often
}

func (ps *Programs) poolerINI() string { return filepath.Join(ps.n.Paths.PoolerDir(), "pgbouncer.ini") }

// poolerProven is the file that says that a login through PgBouncer has worked.
func (ps *Programs) poolerProven() string { return filepath.Join(ps.n.Paths.PoolerDir(), "proven") }

func (ps *Programs) poolerConsole() pgbouncer.Console {
	return pgbouncer.Console{SocketDir: ps.n.Paths.PoolerRun(), Port: poolerPort}
}

func (ps *Programs) poolerSpec(user *supervisor.User) supervisor.Spec {
	return supervisor.Spec{
		Name: poolerName, Path: poolerBin, Args: []string{ps.poolerINI()},
		Env: supervisor.PlainEnv, Dir: "/", OOMScoreAdj: oomScore(haproxyOOM), Confine: ps.confinePooler(), User: user, Marker: ps.n.State.ClusterID + "/" + poolerName,
		RunDir: ps.n.Paths.Run, LogFile: filepath.Join(ps.n.Paths.Log, "pgbouncer.log"), LogMax: logMax, LogKeep: logKeep,
		ParseLine:  pgbouncer.ParseLogLine,
		StopSignal: pgbouncer.StopSignal, Grace: 5 * time.Second,
		Limits:  supervisor.Limits{NoFile: fileLimit(poolerFiles)},
		Restart: supervisor.RestartPolicy{MinBackoff: 100 * time.Millisecond, MaxBackoff: 5 * time.Second, Budget: supervisor.Budget{Failures: 10, HalfLife: 30 * time.Second}},
		Health: func(ctx context.Context) error {
			_, err := ps.poolerConsole().Pools(ctx)
			return err
		},
		HealthEvery: 2 * time.Second, HealthTimeout: 2 * time.Second, HealthFailures: 3,
	}
}

// ReconcilePooler has PgBouncer run as the settings want it. Clients are led to it
// once a login as its own has come through.
func (ps *Programs) ReconcilePooler(ctx context.Context, w node.World) error {
	if w.Settings.Pooler == "" {
		ps.pooler.ready, ps.pooler.since = false, time.Time{}
		ps.n.ProblemContext(ctx, api.CodePoolerInstall, nil)
		return nil // [Programs.EndPooler] follows, after HAProxy
	}
	if ps.pooler.since.IsZero() {
		// Clients are led to it from the start where they were before: so many could
		// come directly that PostgreSQL has no time left for a login as the pooler.
		_, err := os.Stat(ps.poolerProven())
		ps.pooler.since, ps.pooler.ready = time.Now(), err == nil
	}
	user, err := poolerInstalled()
	if err != nil {
		ps.installPoolerLater(ctx)
		return err
	}
	ps.n.ProblemContext(ctx, api.CodePoolerInstall, nil) // somebody may have installed it by hand
	ps.detectPeering(ctx)
	changed, err := ps.writePooler(ctx, w, user)
	if err != nil {
		return err
	}
	ps.n.ProblemContext(ctx, api.CodePoolerCancel, ps.startCancelRelay(ctx, user))
	p := ps.pooler.process.Load()
	if p == nil {
		if p, err = supervisor.New(ps.poolerSpec(user), ps.host.Log); err != nil {
			return fmt.Errorf("prepare PgBouncer: %w", err)
		}
		ps.pooler.process.Store(p)
		// One that an earlier daemon has left may still be told to keep no connection.
		changed = true
	}
	ps.pooler.stale = ps.pooler.stale || changed
	switch p.Status().State {
	case supervisor.Stopped:
		if err := ps.host.Holds.start(ctx, p); err != nil {
			return err
		}
	case supervisor.Running:
		if ps.pooler.stale {
			if err := ps.poolerConsole().Reload(ctx); err != nil {
				return err
			}
			ps.pooler.stale = false
		}
	}
	if ps.pooler.ready {
		return nil
	}
	err = ps.tryPooler(ctx)
	if ps.pooler.ready = err == nil; ps.pooler.ready {
		return fsx.WriteFile(ps.poolerProven(), nil, 0o600, fsx.KeepOwner, fsx.KeepOwner)
	}
	if time.Since(ps.pooler.since) > poolerLate {
		return fmt.Errorf("clients reach PostgreSQL without it: %w", err)
	}
	return nil
}

// PoolerQueues tells of clients that wait because others keep all connections to
// PostgreSQL, and of tools that must not use the pooler.
func (ps *Programs) PoolerQueues(ctx context.Context) error {
	p := ps.pooler.process.Load()
	if p == nil || p.Status().State != supervisor.Running {
		return nil
	}
	if pools, err := ps.poolerConsole().Pools(ctx); err == nil {
		settings := ps.n.World().Settings
		if pooled(settings) && pools.Servers > 0 {
			err = ps.poolerConsole().CheckTools(ctx)
		}
		return errors.Join(crowded(pgbouncer.Mode(settings.Pooler), pools.Queues), err)
	}
	return nil // whoever looks after its health acts on that
}

func crowded(mode pgbouncer.Mode, queues []pgbouncer.Queue) error {
	var errs []error
	for _, q := range queues {
		// Whoever waits for the primary is another matter: then nobody is connected.
		if q.Busy == 0 || mode != pgbouncer.Session && q.Busy < poolSize || q.Longest < poolerQueue {
			continue
		}
		wait := fmt.Sprintf("clients of %s wait for a connection to database %s, and get an error after a minute", q.User, q.Database)
		if mode == pgbouncer.Session {
			errs = append(errs, fmt.Errorf("%s: PostgreSQL takes no more of them; pgha logs pgbouncer says why. If there are too many, have applications hold fewer, or allow more: pgha config set --restart postgresql.max_connections=N", wait))
			continue
		}
		literal := func(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }
		end := fmt.Sprintf("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE state LIKE 'idle in transaction%%' AND usename = %s AND datname = %s", literal(q.User), literal(q.Database))
		if strings.ContainsAny(end, "\"$`\\") {
			end = sqladmin.QuoteShell(end)
		} else {
			end = `"` + end + `"`
		}
		errs = append(errs, fmt.Errorf("%s: transactions keep all %d. Those in which nothing happens are ended by: pgha psql -c %s", wait, poolSize, end))
	}
	return errors.Join(errs...)
}

// writePooler writes PgBouncer's files, and says whether one has changed.
func (ps *Programs) writePooler(ctx context.Context, w node.World, user *supervisor.User) (bool, error) {
	dir := ps.n.Paths.PoolerDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	uid, gid := int(user.UID), int(user.GID)
	if err := errors.Join(fsx.MakeDir(dir, 0o750, 0, gid), fsx.MakeDir(ps.n.Paths.PoolerRun(), 0o700, uid, gid)); err != nil {
		return false, err
	}
	// Copies, for nobody but root may look into the directory of keys.
	bundle, err := os.ReadFile(ps.n.PKI.BundlePath(pki.RolePooler))
	if err != nil {
		return false, fmt.Errorf("read the pooler's certificate: %w", err)
	}
	trust, err := ps.n.PKI.TrustPEM()
	if err != nil {
		return false, err
	}
	c := pgbouncer.Config{
		Self: ps.n.Config.Name, Mode: pgbouncer.Mode(w.Settings.Pooler), Port: poolerPort, PoolSize: poolSize, Clients: min(mostPooled, ps.clients(w)),
		Bundle: file("pooler.pem"), CAFile: file("ca.pem"), SocketDir: ps.n.Paths.PoolerRun(), HBAFile: file("hba.conf"), UsersFile: file("users.txt"),
		Peers: ps.poolerPeers(w), RelayDir: ps.cancelDir(),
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
		{c.Bundle, bundle}, {c.CAFile, trust}, {c.UsersFile, pgbouncer.Users()},
		{c.HBAFile, pgbouncer.HBA(w.Settings.MD5, patroni.Superuser, patroni.ReplicationUser, patroni.RewindUser, patroni.MonitorUser)}, {ps.poolerINI(), text},
	} {
		c, err := ps.replaceFile(ctx, f.path, f.text, user, func(context.Context, string) error { return nil })
		if err != nil {
			return changed, err
		}
		changed = changed || c
	}
	return changed, nil
}

// tryPooler logs in to the primary the way PgBouncer does, and does what it does
// for each client that logs in.
func (ps *Programs) tryPooler(ctx context.Context) error {
	p := ps.pooler.process.Load()
	if p == nil || p.Status().State != supervisor.Running {
		return errors.New("PgBouncer does not run yet")
	}
	b, err := ps.n.PKI.Bundle(pki.RolePooler)
	if err != nil {
		return err
	}
	pair, err := tls.X509KeyPair(b.CertPEM, b.KeyPEM)
	if err != nil {
		return fmt.Errorf("read the pooler's certificate: %w", err)
	}
	trust, err := ps.n.PKI.TrustPEM()
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(trust)
	c, err := pgx.ParseConfig("")
	if err != nil {
		return fmt.Errorf("prepare connection: %w", err)
	}
	c.Host, c.Port, c.User, c.Database, c.Fallbacks = "127.0.0.1", poolerPort, pgbouncer.AuthUser, "postgres", nil
	c.TLSConfig = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, ServerName: c.Host, MinVersion: tls.VersionTLS12}
	ctx, cancel := context.WithTimeout(ctx, poolerTry)
	defer cancel()
	conn, err := pgx.ConnectConfig(ctx, pgsession.Apply(c))
	if err != nil {
		return fmt.Errorf("log in as the pooler: %w", err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	if _, err := conn.Exec(ctx, pgbouncer.ReadySQL); err != nil {
		return fmt.Errorf("look up a user as the pooler: %w", err)
	}
	return nil
}

// EndPooler stops a PgBouncer that the settings do not ask for, and takes its key
// away. New connections pass it by already.
func (ps *Programs) EndPooler(ctx context.Context, w node.World) error {
	if w.Settings.Pooler != "" {
		ps.pooler.looked = false
		return nil
	}
	p := ps.pooler.process.Load()
	if p == nil && ps.pooler.looked {
		return nil
	}
	ps.stopCancelRelay(ctx)
	if p != nil {
		if err := p.Stop(ctx); err != nil {
			return err
		}
		ps.pooler.process.Store(nil)
	} else if err := install.StopLeftover(ctx, ps.n.Paths, poolerName); err != nil {
		return fmt.Errorf("stop PgBouncer: %w", err)
	}
	for _, path := range []string{ps.n.PKI.BundlePath(pki.RolePooler), ps.n.Paths.PoolerDir(), ps.n.Paths.PoolerRun(), ps.cancelDir()} {
		if err := os.RemoveAll(path); err != nil {
			return fmt.Errorf("remove the pooler's files: %w", err)
		}
	}
	ps.pooler.looked = true
	return fsx.SyncDir(ps.n.Paths.PKI())
}

// stopPooler stops PgBouncer with the node.
func (ps *Programs) stopPooler(ctx context.Context) error {
	if p := ps.pooler.process.Load(); p != nil {
		return p.Stop(ctx)
	}
	return nil
}

// pooled says whether the settings lead clients through PgBouncer for a
// transaction at a time.
func pooled(s cluster.Settings) bool { return s.Pooler == string(pgbouncer.Transaction) }
