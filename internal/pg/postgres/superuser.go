package postgres

import (
	"fmt"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
)

// AsSuperuser is how root connects to this host's PostgreSQL: through the unix socket
// in a directory that nobody else can enter.
func AsSuperuser(socketDir string, port uint16) (*pgx.ConnConfig, error) {
	c, err := pgx.ParseConfig("")
	if err != nil {
		return nil, fmt.Errorf("prepare connection: %w", err)
	}
	c.Host, c.Port, c.User, c.Database, c.TLSConfig = socketDir, port, "postgres", "postgres", nil
	c.Fallbacks = nil
	return pgsession.Apply(c), nil
}
