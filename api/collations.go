package api

import (
	"context"
	"net/http"

	"pgha/internal/pg/collation"
)

// Collation is a collation whose recorded version differs from the version on a data node.
type Collation struct {
	Database string `json:"database"`
	collation.Order
	// Nodes has the version of each data node.
	Nodes map[string]string `json:"nodes"`
}

// Collations lists the collation version mismatches of all databases.
type Collations struct {
	Collations []Collation `json:"collations"`
	// Silent maps each unresponsive data node to its error.
	Silent map[string]string `json:"silent,omitempty"`
	ToDo   []string          `json:"to_do,omitempty"`
}

// CollationRequest asks to repair collation version mismatches.
type CollationRequest struct {
	Database string `json:"database,omitempty"` // "" is all
}

// CollationResult is the result of a [CollationRequest].
type CollationResult struct {
	Databases []string `json:"databases"` // databases whose versions were recorded
	Indexes   int      `json:"indexes"`   // indexes rebuilt, including by earlier runs
}

// Collations compares the recorded collation versions with the versions on all data nodes.
func (l *Local) Collations(ctx context.Context) (Collations, error) {
	return fetch[Collations](ctx, l, http.MethodGet, "/v1/collations", nil)
}
