package api

import (
	"context"
	"net/http"

	"pgha/internal/pg/collation"
)

// Collation is an order of text that is on record in another version than a data node has.
type Collation struct {
	Database string `json:"database"`
	collation.Order
	// Nodes has the version of each data node.
	Nodes map[string]string `json:"nodes"`
}

// Collations says how text is sorted in the databases.
type Collations struct {
	Collations []Collation `json:"collations"`
	// Silent are data nodes that have not answered, with the reason.
	Silent map[string]string `json:"silent,omitempty"`
	ToDo   []string          `json:"to_do,omitempty"`
}

// CollationRequest asks for what is to be done about the order of text.
type CollationRequest struct {
	Database string `json:"database,omitempty"` // "" is all
}

// CollationResult is what was done about it.
type CollationResult struct {
	Databases []string `json:"databases"` // whose versions are on record
	Indexes   int      `json:"indexes"`   // that were made anew, by earlier runs too
}

// Collations compares the versions on record with those of all data nodes.
func (l *Local) Collations(ctx context.Context) (Collations, error) {
	var out Collations
	return out, l.Call(ctx, http.MethodGet, "/v1/collations", nil, &out)
}
