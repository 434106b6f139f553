package api

import (
	"context"
	"net/http"

	"pgha/internal/pg/sqladmin"
)

// Databases lists the databases of the cluster.
func (l *Local) Databases(ctx context.Context) ([]sqladmin.Database, error) {
	var out []sqladmin.Database
	return out, l.Call(ctx, http.MethodGet, "/v1/databases", nil, &out)
}

// Users lists the users of the cluster's databases.
func (l *Local) Users(ctx context.Context) ([]sqladmin.User, error) {
	var out []sqladmin.User
	return out, l.Call(ctx, http.MethodGet, "/v1/users", nil, &out)
}
