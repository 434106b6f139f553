package pgsession

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
)

// Local is a server's unix socket and the user to log in as.
type Local struct {
	SocketDir string
	Port      uint16 // part of the socket's name
	User      string
	Timeout   time.Duration // for the connection and for each statement
}

// Open connects to a database with the given parameters. It disables preloading, because a missing library would prevent the
// session from starting.
func (l Local) Open(ctx context.Context, database string, options map[string]string) (*pgx.Conn, error) {
	c, err := pgx.ParseConfig("sslmode=disable")
	if err != nil {
		return nil, fmt.Errorf("prepare connection: %w", err)
	}
	c.Host, c.Port = l.SocketDir, l.Port
	c.User, c.Database, c.Password = l.User, database, ""
	c.TLSConfig, c.Fallbacks, c.ValidateConnect = nil, nil, nil
	c.ConnectTimeout = l.Timeout
	c.RuntimeParams = map[string]string{
		"application_name": "pgha", "session_preload_libraries": "", "local_preload_libraries": "",
		"statement_timeout": strconv.FormatInt(l.Timeout.Milliseconds(), 10), "lock_timeout": "500",
	}
	maps.Copy(c.RuntimeParams, options)
	return Connect(ctx, "PostgreSQL", Apply(c))
}
