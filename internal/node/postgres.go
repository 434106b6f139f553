package node

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// ConnectLocalPostgres connects to the local PostgreSQL as the superuser through the private socket, where peer authentication
// admits root.
func (n *Node) ConnectLocalPostgres(ctx context.Context) (*pgx.Conn, error) {
	c, err := postgres.SuperuserConfig(n.Paths.PostgresSocket(), n.Config.Ports.Postgres)
	if err != nil {
		return nil, err
	}
	n.commitLocallyIfWritesWait(c)
	return pgsession.Connect(ctx, postgresOn(n.Config.Name), c)
}

// ReadLocalPostgres calls read with the superuser's session that periodic checks share: see [pgsession.Kept.Use].
// The session is in the database postgres, so it delays neither DROP DATABASE nor CREATE DATABASE.
func (n *Node) ReadLocalPostgres(ctx context.Context, read func(*pgx.Conn) error) error {
	return n.checkSession.Use(ctx, n.connectForChecks, read)
}

// CloseLocalPostgres ends the session of [Node.ReadLocalPostgres].
func (n *Node) CloseLocalPostgres(ctx context.Context) { n.checkSession.Close(ctx) }

// connectForChecks preloads no library, because a check must be able to report a missing one.
func (n *Node) connectForChecks(ctx context.Context) (*pgx.Conn, error) {
	c, err := postgres.SuperuserConfig(n.Paths.PostgresSocket(), n.Config.Ports.Postgres)
	if err != nil {
		return nil, err
	}
	c.RuntimeParams["session_preload_libraries"] = ""
	c.RuntimeParams["local_preload_libraries"] = ""
	return pgsession.Connect(ctx, postgresOn(n.Config.Name), c)
}

// Primary returns the member whose PostgreSQL accepts writes.
func (n *Node) Primary(ctx context.Context) (cluster.Member, error) {
	l, err := n.StableLeadership(ctx)
	if err != nil {
		return cluster.Member{}, err
	}
	if l.Serving() == "" {
		return cluster.Member{}, cluster.Errorf(cluster.CodeUnavailable, "there is no primary now: see pgha status")
	}
	return n.Member(l.Serving())
}

// ConnectPrimary connects to the present primary as [Node.ConnectPostgres] does. Two calls may reach different nodes.
func (n *Node) ConnectPrimary(ctx context.Context, database string) (*pgx.Conn, error) {
	primary, err := n.Primary(ctx)
	if err != nil {
		return nil, err
	}
	return n.ConnectPostgres(ctx, primary, database)
}

// ConnectPostgres connects to a data node's PostgreSQL as the superuser: locally through the private socket, otherwise over TLS
// with the operator's certificate.
func (n *Node) ConnectPostgres(ctx context.Context, m cluster.Member, database string) (*pgx.Conn, error) {
	c, err := pgx.ParseConfig("connect_timeout=10")
	if err != nil {
		return nil, fmt.Errorf("prepare connection: %w", err)
	}
	c.User = "postgres"
	c.Database = database
	c.Fallbacks = nil
	c.Password = ""
	n.commitLocallyIfWritesWait(c)
	if m.Name == n.Config.Name {
		c.Host, c.Port, c.TLSConfig = n.Paths.PostgresSocket(), n.Config.Ports.Postgres, nil
		return pgsession.Connect(ctx, postgresOn(n.Config.Name), pgsession.Apply(c))
	}
	admin, err := pki.NewReloader(n.PKI, pki.RoleAdmin, n.baseLog)
	if err != nil {
		return nil, fmt.Errorf("load the operator's certificate: %w", err)
	}
	c.Host, c.Port = m.Addr.String(), m.Ports.Postgres
	c.TLSConfig = admin.ClientConfig(nil)
	c.TLSConfig.ServerName = c.Host
	n.PKI.AcceptServerCert(c.TLSConfig)
	return pgsession.ConnectPeer(ctx, postgresOn(m.Name), pgsession.Apply(c), n.Config.PGMajor())
}

func postgresOn(name string) string { return "PostgreSQL on " + name }

// LockoutRule returns the operator's pg_hba.conf rule that rejects all clients, or "".
func (w World) LockoutRule() string { return patroni.FindLockoutRule(w.Settings.HBA, w.DataAddrs()) }

// DisableStrictHint is the remedy shown when strict mode blocks writes.
const DisableStrictHint = "to accept commits on one node alone: pgha config set strict=off"

// WritesWait reports whether strict mode makes all commits wait because no replica is synchronous.
func (w World) WritesWait() bool { return w.Settings.Strict && len(w.View.Sync.Standbys) == 0 }

// commitLocallyIfWritesWait exempts pgha's own maintenance from strict mode. Restores and upgrades write to the
// database before they bring the replica back, and would otherwise wait for ever.
func (n *Node) commitLocallyIfWritesWait(c *pgx.ConnConfig) {
	if n.World().WritesWait() {
		c.RuntimeParams["synchronous_commit"] = "local"
	}
}
