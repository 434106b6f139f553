package pgsession

import (
	"context"
	"errors"
	"net"
	"os"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/neterr"
)

// Connect opens a session whose connection errors name the server, at the login and in later statements.
func Connect(ctx context.Context, server string, c *pgx.ConnConfig) (*pgx.Conn, error) {
	named := c.Copy()
	named.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := c.DialFunc(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return namedConn{conn, server}, nil
	}
	conn, err := pgx.ConnectConfig(ctx, named)
	return conn, neterr.Describe(server, err)
}

type namedConn struct {
	net.Conn
	server string
}

func (c namedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	return n, c.describe(err)
}

func (c namedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	return n, c.describe(err)
}

func (c namedConn) describe(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) { // pgx ends a wait in this way, and TLS survives only the original error
		return err
	}
	return neterr.Describe(c.server, err)
}
