package api

import (
	"context"
	"net/http"
	"time"

	"pgha/internal/pg/postgres/drops"
	"pgha/internal/pg/postgres/tablerestore"
)

// TableRequest asks for one table as it was at a time.
type TableRequest struct {
	BesideRequest
	Table    string `json:"table"`
	Database string `json:"database,omitempty"` // "": the only database that had the table
}

// RestoredTable is the result of a [TableRequest].
type RestoredTable struct {
	tablerestore.Result
	To string `json:"to"`
}

// DropsRequest asks when tables and databases were dropped or truncated, and with a name, when most of their rows changed.
type DropsRequest struct {
	Since string `json:"since"`          // a time, as for a restore
	Name  string `json:"name,omitempty"` // a part of the name
}

// Drops is the result of a [DropsRequest].
type Drops struct {
	Since time.Time    `json:"since"`
	Drops []drops.Drop `json:"drops"`
	// Changes are the transactions that updated or deleted the most rows, the largest first. They are searched only for a name.
	Changes []drops.RowChange `json:"changes,omitempty"`
	// NoPrimary means that no catalog could be read. A database or a schema that the WAL does not name is then shown by its OID.
	NoPrimary bool `json:"no_primary,omitzero"`
}

// PathBesideRelay is the root-only endpoint that relays a local socket to another node's restored copy.
const PathBesideRelay = "/v1/beside/relay"

// RelayBeside returns a socket directory on this host for a restored copy on another data node.
func (l *Local) RelayBeside(ctx context.Context, b Beside) (dir string, err error) {
	err = l.Call(ctx, http.MethodPost, PathBesideRelay, b, &dir)
	return dir, err
}

// RecreateRequest creates a dropped database again from the backups.
type RecreateRequest struct {
	BesideRequest
	Database string `json:"database"`
}
