package api

import (
	"context"
	"net/http"

	"pgha/internal/pg/sqladmin"
)

// Databases lists the databases of the cluster.
func (l *Local) Databases(ctx context.Context) ([]sqladmin.Database, error) {
	return fetch[[]sqladmin.Database](ctx, l, http.MethodGet, "/v1/databases", nil)
}

// Users lists the users of the cluster's databases.
func (l *Local) Users(ctx context.Context) ([]sqladmin.User, error) {
	return fetch[[]sqladmin.User](ctx, l, http.MethodGet, "/v1/users", nil)
}

// ExtensionRequest names an extension in a database.
type ExtensionRequest struct {
	Database string `json:"database"`
	Name     string `json:"name"`
	Package  string `json:"package,omitempty"` // instead of the one that pgha knows
	Schema   string `json:"schema,omitempty"`  // instead of public
}

// Extension is an extension that a database has.
type Extension struct {
	Database string `json:"database"`
	Name     string `json:"name"`
	Version  string `json:"version"`
	Schema   string `json:"schema"`
	Update   string `json:"update,omitempty"` // the version to which the primary's files can update it
}
