package node

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/pg/postgres"
)

// LocalPostgres connects to this node's PostgreSQL through its private socket,
// as the superuser: peer authentication lets root in.
func (n *Node) LocalPostgres(ctx context.Context) (*pgx.Conn, error) {
	c, err := postgres.AsSuperuser(n.Paths.PostgresSocket(), n.Config.Ports.Postgres)
	if err != nil {
		return nil, err
	}
	n.commitLocallyIfWritesWait(c)
	return pgx.ConnectConfig(ctx, c)
}

// Primary is the member whose PostgreSQL takes writes.
func (n *Node) Primary(ctx context.Context) (cluster.Member, error) {
	l, err := n.Settled(ctx)
	if err != nil {
		return cluster.Member{}, err
	}
	if l.Serving() == "" {
		return cluster.Member{}, cluster.Refusal(cluster.CodeUnavailable, "there is no primary now: see pgha status")
	}
	return n.Member(l.Serving())
}

// Postgres connects to the PostgreSQL of a data node as the superuser: through
// the private socket on this node, else over TLS with the operator's certificate.
func (n *Node) Postgres(ctx context.Context, m cluster.Member, database string) (*pgx.Conn, error) {
	c, err := pgx.ParseConfig("connect_timeout=10")
	if err != nil {
		return nil, fmt.Errorf("prepare connection: %w", err)
	}
	c.User, c.Database, c.Fallbacks, c.Password = "postgres", database, nil, ""
	n.commitLocallyIfWritesWait(pgsession.Apply(c))
	if m.Name == n.Config.Name {
		c.Host, c.Port, c.TLSConfig = n.Paths.PostgresSocket(), n.Config.Ports.Postgres, nil
		return pgx.ConnectConfig(ctx, c)
	}
	admin, err := pki.NewReloader(n.PKI, pki.RoleAdmin, n.logs)
	if err != nil {
		return nil, fmt.Errorf("load the operator's certificate: %w", err)
	}
	c.Host, c.Port = m.Addr.String(), m.Ports.Postgres
	c.TLSConfig = admin.ClientConfig(nil)
	c.TLSConfig.ServerName = c.Host
	return pgx.ConnectConfig(ctx, c)
}
