package pgsession

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Conditions on a row of pg_database, for queries that need more than [Databases].
const (
	// Invalid holds after an interrupted DROP DATABASE. Such a database can only be dropped.
	Invalid = "(datconnlimit = -2)"
	// Connectable holds if a superuser can connect. This includes template1.
	Connectable = "(datallowconn AND NOT " + Invalid + ")"
)

// DatabasesSQL is the query of [Databases].
const DatabasesSQL = "SELECT datname::text FROM pg_catalog.pg_database WHERE " + Connectable + " ORDER BY datname"

// Connector opens a session in a database.
type Connector func(ctx context.Context, database string) (*pgx.Conn, error)

// Databases returns the names of the [Connectable] databases in order.
func Databases(ctx context.Context, conn *pgx.Conn) ([]string, error) {
	rows, _ := conn.Query(ctx, DatabasesSQL)
	names, err := pgx.CollectRows(rows, pgx.RowTo[string]) // also returns the error of Query
	if err != nil {
		return nil, fmt.Errorf("list databases: %w", err)
	}
	return names, nil
}

// ForEachDatabase calls [InDatabase] for each of the [Databases], with one session at a time. It stops at the first error.
func ForEachDatabase(ctx context.Context, connect Connector, visit func(database string, conn *pgx.Conn) error) error {
	conn, err := connect(ctx, "postgres")
	if err != nil {
		return err
	}
	names, err := Databases(ctx, conn)
	_ = conn.Close(ctx)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := InDatabase(ctx, connect, name, func(conn *pgx.Conn) error { return visit(name, conn) }); err != nil {
			return fmt.Errorf("database %s: %w", name, err)
		}
	}
	return nil
}

// InDatabase calls visit with a session in a database that was listed earlier. It does nothing if the database [IsGone].
func InDatabase(ctx context.Context, connect Connector, database string, visit func(*pgx.Conn) error) error {
	conn, err := connect(ctx, database)
	if IsGone(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	return visit(conn)
}

// IsGone reports whether a connection failed because its database does not exist or is not [Connectable].
func IsGone(err error) bool {
	const invalidCatalogName, notInPrerequisiteState = "3D000", "55000"
	var connectErr *pgconn.ConnectError
	var pg *pgconn.PgError
	return errors.As(err, &connectErr) && errors.As(connectErr, &pg) && (pg.Code == invalidCatalogName || pg.Code == notInPrerequisiteState)
}
