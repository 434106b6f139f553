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
