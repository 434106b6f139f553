package postgres

import (
	"fmt"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
)

// SuperuserConfig returns the configuration with which root connects to the local PostgreSQL, through the unix socket in a
// private directory.
func SuperuserConfig(socketDir string, port uint16) (*pgx.ConnConfig, error) {
	c, err := pgx.ParseConfig("")
	if err != nil {
		return nil, fmt.Errorf("prepare connection: %w", err)
	}
	c.Host, c.Port = socketDir, port
	c.User, c.Database = "postgres", "postgres"
	c.TLSConfig = nil
	c.Fallbacks = nil
	return pgsession.Apply(c), nil
}
