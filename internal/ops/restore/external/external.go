// Package external handles the state that restored data shares with other systems: subscriptions, logical slots and foreign servers.
// It names the losses before a restore, stops replication that would resume at a wrong position, and isolates a staging copy.
package external

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
)

// State describes how a recovery affects publishers, consumers of logical slots and other servers.
type State struct {
	Rewound bool     // commits may be missing, so a publisher's slot can be ahead of its subscription
	Staging bool     // the data is a copy of a cluster that still runs
	Slots   []string // the logical slots of the replaced data
}

// Reconcile prevents restored data from resuming replication at a wrong position, and isolates a staging copy. It runs
// after recovery has ended and is idempotent. The notes are for the operator.
func (s State) Reconcile(ctx context.Context, connect pgsession.Connector) (notes []string, err error) {
	if s.Staging {
		return isolateStaging(ctx, connect)
	}
	err = RunMaintenanceTx(ctx, connect, "postgres", func(tx pgx.Tx) error {
		gaps, err := recordGaps(ctx, tx, s)
		notes = gaps.warnings()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("stop logical replication in the restored data: %w", err)
	}
	return notes, nil
}

// RunMaintenanceTx runs a transaction that fires no ordinary trigger and does not wait indefinitely for a prepared transaction.
func RunMaintenanceTx(ctx context.Context, connect pgsession.Connector, database string, do func(pgx.Tx) error) error {
	return withDatabase(ctx, connect, database, func(conn *pgx.Conn) error {
		if _, err := conn.Exec(ctx, "SET session_replication_role = replica; SET lock_timeout = '30s'"); err != nil {
			return err
		}
		return pgx.BeginFunc(ctx, conn, do)
	})
}

func withDatabase(ctx context.Context, connect pgsession.Connector, database string, do func(*pgx.Conn) error) error {
	conn, err := connect(ctx, database)
	if err == nil {
		defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
		err = do(conn)
	}
	if err != nil {
		return fmt.Errorf("database %s: %w", database, err)
	}
	return nil
}

// OpenDatabasesSQL lists the databases that accept sessions.
const OpenDatabasesSQL = "SELECT datname::text FROM pg_database WHERE " + pgsession.Connectable + " ORDER BY 1"

// QueryNames returns the single text column of a query.
func QueryNames(ctx context.Context, conn *pgx.Conn, sql string) ([]string, error) {
	rows, _ := conn.Query(ctx, sql)
	return pgx.CollectRows(rows, pgx.RowTo[string]) // also returns the error of Query
}

// NamesIn is QueryNames in a session of its own.
func NamesIn(ctx context.Context, connect pgsession.Connector, database, sql string) (names []string, err error) {
	err = withDatabase(ctx, connect, database, func(conn *pgx.Conn) error {
		names, err = QueryNames(ctx, conn, sql)
		return err
	})
	return names, err
}

// maxListedNames limits the names in one message.
const maxListedNames = 20

func listNames(names []string) string {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if more := len(names) - maxListedNames; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListedNames], ", "), more)
	}
	return strings.Join(names, ", ")
}
